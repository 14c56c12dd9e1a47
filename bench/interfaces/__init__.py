"""Measures the CPU time of the commands, the Python libraries and the HTTP API, beside etcd's.

    python -m bench.interfaces [--znodes 20000] [--calls 1000] [--runs 5] [--only PART]

It needs `etcd` and `etcdctl` (Debian: etcd-server etcd-client), and the libraries in bench/requirements.txt.
"""
