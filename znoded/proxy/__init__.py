"""The back end of a proxy: a server without disk or vote that serves clients from an in-memory copy of the tree.

A proxy follows an upstream, which is a member or another proxy. `search.py` finds one and `link.py` connects to it.
`upstream.py` forwards writes (`proposals.py`) and read confirmations (`reads.py`) through `subscription.py`, and passes
the committed commands that come back to `copy.py`. `liveness.py` detects that the upstream has failed, and
`failover.py` replaces it. Start reading at `upstream.py`.

`feed/` is the upstream's side, `cells/` serves several clusters in one process, and `workers/` adds child processes.
"""
