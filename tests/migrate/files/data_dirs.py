"""Loads and corrupts ZooKeeper data directories."""

from znoded.migrate.files.data_dir import ZooKeeperDirectory
from znoded.migrate.files.txn_log import TxnLog


def load(data, logs=None, **options):
    return ZooKeeperDirectory(str(data), logs and str(logs)).load(**options)


def newest(folder, kind):
    return max((folder / "version-2").glob(f"{kind}.*"), key=lambda path: int(path.name.split(".")[1], 16))


def offsets(log):
    with log.open("rb") as file:
        return [offset for offset, _ in TxnLog(file)]


def overwrite(path, offset, content):
    with path.open("r+b") as file:
        file.seek(offset)
        file.write(content)
