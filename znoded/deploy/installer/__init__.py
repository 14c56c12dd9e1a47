"""Installs a bundle on a machine. A bundle is the folder with one server's configuration, keys and systemd unit.

Begin at `__main__.py`. `inspection.py` reports what is installed and running (`facts.py`), `changes.py` decides what to
change, and `actions.py` and `program.py` apply that. `claims.py` keeps concurrent runs apart.

Each bundle's install.sh embeds this code, so it may use only the standard library.
"""
