"""The subcommands `history` and `revert`."""
