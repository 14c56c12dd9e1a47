"""Keeps results between runs, in `.cache/mutate`."""

import hashlib
import pickle

from tests.layout import ROOT

CACHE = ROOT / ".cache" / "mutate"


def digest(text):
    return hashlib.sha256(text.encode()).hexdigest()[:16]


def file_digest(file):
    return digest((ROOT / file).read_text())


def load(name, version=None):
    """Return what was saved under this name with this version, or None."""
    try:
        saved_version, value = pickle.loads((CACHE / f"{name}.pickle").read_bytes())
    except (FileNotFoundError, EOFError, pickle.UnpicklingError):
        return None
    return value if saved_version == version else None


def save(name, value, version=None):
    path = CACHE / f"{name}.pickle"
    path.parent.mkdir(parents=True, exist_ok=True)
    path.write_bytes(pickle.dumps((version, value)))
