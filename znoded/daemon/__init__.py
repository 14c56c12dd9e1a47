"""Assembles, starts and stops the server processes: members, proxies and workers.

`options.py` turns the command line into a configuration. `member.py`, `proxy.py` or `cells.py` builds a list of
features (`features.py`) from it, which `service.py` starts and stops. Each of them, and `worker.py`, uses `server.py`
to put a `front_end.py`, which serves clients, on its back end. Start reading at `member.py`.
"""
