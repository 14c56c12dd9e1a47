"""Reports a server's state: the four-letter words, ZooKeeper's admin commands, and metrics for Prometheus.

Start at `server_status.py`, which reads the server through the interfaces in `server_view.py`, and gets the clients of
all worker processes from `clients.py`. `four_letter_words.py`, `commands.py` and `prometheus.py` format that status.
`cluster_survey.py` queries every process of the cluster, and `load/` samples requests.
"""
