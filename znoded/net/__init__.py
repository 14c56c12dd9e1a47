"""Networking below the protocols: listeners, socket I/O, TLS (`tls/`), HTTP (`http/`) and the reactor (`reactor/`).

Start at `listen.py`, which opens every port. `polling.py` accepts and reads client connections. Their input passes
through `balancers.py` (PROXY header) and `tls/transport.py` to the protocol, which replies through `sender.py`.
"""
