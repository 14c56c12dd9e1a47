"""Translates ZooKeeper's `dataDir` and `dataLogDir`."""

from __future__ import annotations

import os
import re

from znoded.config.values import shown
from znoded.config.znoded_data import is_znoded_directory
from znoded.config.zoo_cfg.translation import Translation
from znoded.config.zookeeper_data import find_zookeeper_data, why_fenced


def put_directories(result: Translation) -> None:
    """Translate `dataDir` and `dataLogDir`. `--data-dir` overrides both, so they may be absent, as in Solr's file."""
    data_dir, log_dir = _directory("dataDir", result), _directory("dataLogDir", result)
    if data_dir is not None:
        result.put("data_dir", data_dir, "dataDir")
    override = result.overrides.get("data_dir")
    if isinstance(override, str) and os.path.abspath(override) != data_dir:
        if log_dir:
            result.note("dataLogDir", "has no effect, with --data-dir the log is in that directory")
        if data_dir and (found := find_zookeeper_data(data_dir, log_dir)):
            result.note("dataDir", f"ZooKeeper's data in {found.directories[0]} is not served, because of --data-dir")
    elif data_dir is None:
        hint = "".join(f"; keys are case-sensitive, and {key} is another" for key in result.matching("(?i)datadir"))
        result.refuse("dataDir", f"is missing: it must be the path of a directory, unless --data-dir gives one{hint}")
    elif log_dir and log_dir != data_dir:
        result.put("log.dir", log_dir, "dataLogDir")
    used = override if isinstance(override, str) else data_dir
    if used and not is_znoded_directory(used) and (why := why_fenced(data_dir, log_dir)):
        result.refuse("dataDir", f"must not be used: {why}")
    if (result.text("datadir.autocreate") or "true").lower() != "true":
        for path in (result.result("data_dir"), result.result("log.dir")):
            if path and not os.path.isdir(path):
                result.refuse("datadir.autocreate", f"is off, and {path} does not exist")


def _directory(key: str, result: Translation) -> str | None:
    """Return the absolute path in a directory setting, or None if it is unset. As in Java, `~` is not expanded.

    Existing data may be under another spelling of the path: with its backslashes not taken as escapes, or decoded as
    Latin-1 by ZooKeeper. That spelling is then returned.
    """
    path = result.text(key)
    if not path or "\0" in path:
        return path
    if re.search(r"""^["'~]|\s#|\$""", path):
        result.note(key, f"{shown(path)} is taken literally, as in ZooKeeper: no quotes, comments or variables")
    raw = result.settings[key].raw
    # ZooKeeper reads the file as Latin-1, and so spells a path with UTF-8 in it differently.
    garbled = path.encode(errors="replace").decode("latin-1")
    if raw != path and not is_znoded_directory(path) and is_znoded_directory(raw):
        result.note(key, f"the backslashes are not read as escapes, because znoded's data is in {raw}")
        path = raw
    elif not os.path.exists(path) and os.path.isdir(garbled):
        result.note(key, f"{garbled} is used, which is what ZooKeeper made of this path")
        path = garbled
    return os.path.abspath(path)
