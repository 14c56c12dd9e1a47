"""The subcommands of `znoded tenant`."""
