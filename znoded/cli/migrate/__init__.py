"""The subcommands that migrate from ZooKeeper and back. The migration logic is in `znoded.migrate`.

Begin with `migrate.py`, which sends each step of a live migration to a member through `client.py`. `run.py` has the
options of the automated in-place migration, and `console.py` its output. `import_.py` reads ZooKeeper's data directory,
and `export.py` writes one.
"""
