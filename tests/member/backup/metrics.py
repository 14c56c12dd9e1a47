"""Reads the metrics of scheduled backups from a server process."""

from urllib.request import urlopen


def metrics(server):
    with urlopen(f"http://127.0.0.1:{server.admin_port}/metrics") as answer:
        return answer.read()


def failures(server):
    lines = metrics(server).decode().splitlines()
    return next(float(line.split()[1]) for line in lines if line.startswith("znoded_backup_failures_total"))
