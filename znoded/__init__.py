"""A coordination service that speaks the ZooKeeper client protocol.

PYTEST_DONT_REWRITE: without this word, pytest warns if a package with a plugin was imported before it started.
"""

__version__ = "0.7.0"
