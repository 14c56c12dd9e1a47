"""`znoded init` and `znoded certs`: write a cluster's directory and its certificates.

The directory has one *bundle* per machine: a folder with its configuration, keys and installer. Start at `plan_update`
in `cluster_directory.py`: `cluster_file.py` parses cluster.toml, `bundles.py` renders the files, `pki.py` issues the
certificates, and `generated_files.py` writes the files without losing hand edits.
"""
