"""The subcommands `lock` and `locks`."""
