"""Writes, loads and corrupts ZooKeeper data directories."""

from tests.migrate import zookeeper_files as files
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


def log_of(first_zxid, *changes):
    """The name and content of a log, for `written`."""
    return {f"log.{first_zxid:x}": files.log(files.txn(zxid, *each) for zxid, each in enumerate(changes, first_zxid))}


def written(directory, contents):
    (directory / "version-2").mkdir(parents=True, exist_ok=True)
    for name, content in contents.items():
        (directory / "version-2" / name).write_bytes(content)
    return directory
