"""What the public libraries share with each other, and the server does not use. It imports only `common`.

`recipes` (on Kazoo) and `client` (on the HTTP API) take their decisions from here, so that both behave alike: for locks
and leaders in `tenure.py`, `lock_rules.py` and `leading.py`, for shards in `shard_set.py`, for configuration in
`config_cache.py`, and for service discovery in `instances.py`. Every library detects a fork with `forks.py`.

Import nothing here: each library loads only the modules that it needs.
"""
