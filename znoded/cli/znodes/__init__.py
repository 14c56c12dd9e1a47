"""The subcommands that read and write znodes."""
