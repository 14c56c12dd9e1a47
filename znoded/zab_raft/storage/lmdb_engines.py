"""Hides the differences between LMDB 0.9 and 1.0. py-lmdb has one or both, and neither reads the other's files."""

from __future__ import annotations

import os
import struct
from contextlib import suppress
from typing import Any

import lmdb

from znoded.zab_raft.storage.files import FILE_MODE

TABLES_LIMIT = 64
#: Errors that indicate a corrupt file. The last two exist only in a py-lmdb with LMDB 1.0.
DAMAGE_ERRORS: tuple[type[Exception], ...] = (
    lmdb.BadTxnError,
    lmdb.BadValsizeError,
    lmdb.CorruptedError,
    lmdb.CursorFullError,
    lmdb.IncompatibleError,
    lmdb.InvalidError,
    lmdb.PageFullError,
    lmdb.PageNotFoundError,
    lmdb.VersionMismatchError,
    *(getattr(lmdb, name) for name in ("ProblemError", "EnvEncryptionError") if hasattr(lmdb, name)),
)

#: The LMDB versions ("engines"), by major version.
_VERSIONS = {0: "0.9", 1: "1.0"}
#: The first page's header, which is one word longer in 1.0, followed by the magic number.
_HEADERS = {0: struct.Struct("N8xI"), 1: struct.Struct("2N8xI")}
_MAGIC = 0xBEEFC0DE


def installed_engines() -> dict[int, dict[str, int]]:
    """Return the major LMDB versions that py-lmdb includes, each with the `lmdb.open` arguments that select it."""
    engines: dict[int, dict[str, int]] = {lmdb.version()[0]: {}}
    for engine in _VERSIONS:
        with suppress(TypeError, lmdb.Error):  # before py-lmdb 3, there is no such argument
            lmdb.version(lib_version=engine)
            engines[engine] = {"lib_version": engine}
    return engines


def open_environment(data_file: str, **options: Any) -> Any:
    """Open a data file's environment with the LMDB version that wrote it. Raises lmdb.Error.

    A new file gets the oldest installed version, so that py-lmdb before 3, which has only LMDB 0.9, can read it. If
    the file's version is not installed, the error says so; LMDB's own error would make the file look corrupt.
    """
    engines = installed_engines()
    try:
        engine = engine_of(data_file)
    except OSError as error:
        raise lmdb.Error(f"{data_file}: {error.strerror}") from error
    if engine is None:
        engine = min(engines)
    elif engine not in engines:
        raise lmdb.Error(
            f"it was written by LMDB {_VERSIONS[engine]}, which this build of py-lmdb {lmdb.__version__} "
            "lacks; install one with both engines: pip install --force-reinstall --only-binary lmdb 'lmdb>=3'"
        )
    return lmdb.open(os.path.dirname(data_file), max_dbs=TABLES_LIMIT, mode=FILE_MODE, **options | engines[engine])


def engine_of(data_file: str) -> int | None:
    """Return the major LMDB version that wrote a data file, or None if the file is missing or its header is damaged.

    The header's format number is not used, because one flipped bit turns 0.9's number into 1.0's.
    """
    with suppress(FileNotFoundError, struct.error), open(data_file, "rb") as file:
        start = file.read(max(header.size for header in _HEADERS.values()))
        for engine, header in _HEADERS.items():
            if header.unpack_from(start)[-1] == _MAGIC:
                return engine
    return None


def table_names(transaction: Any) -> list[bytes]:
    """List the tables. LMDB 1.0 stores each name with a NUL at its end."""
    with transaction.cursor() as cursor:
        return [name.removesuffix(b"\0") for name in cursor.iternext(values=False)]
