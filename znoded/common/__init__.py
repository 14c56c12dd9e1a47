"""Small helpers that several packages share. This is the bottom layer: it imports no other package of znoded.

Each module has one subject and can be read by itself. Those that define rules for the whole product are
`feature_level.py`, `login_schemes.py` and `lock_queue.py`. What only the public libraries use is in `library_core`.

Import nothing here: the public libraries and the installer load single modules, without the others' dependencies.
"""
