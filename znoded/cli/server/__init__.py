"""The subcommands that check and run a server: `check_config.py` and `serve.py`."""
