"""The front end: serves the ZooKeeper client protocol, at a member or a proxy.

`listeners.py` accepts a client, `connection.py` buffers its bytes, and `handshake.py` opens its session. `requests/`
answers reads and proposes writes to the back end (`backend.py`). `delivery/` applies committed commands, and sends
replies and watch events. `sessions/` tracks and expires sessions. Start at `requests/pipeline.py`.
"""
