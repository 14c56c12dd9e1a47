"""Workers: child processes that serve some of the clients of a member or proxy, their parent. Each is a local proxy.

`pool.py` starts and supervises them, with a `child.py` object per process. The parent accepts each connection in
`dispatcher.py`, and a worker receives the socket in `handed_ports.py`. Workers get committed commands through
`progress.py`; control traffic is in `messages.py`. Start reading at `pool.py`, and then `daemon/worker.py`.
"""
