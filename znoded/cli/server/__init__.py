"""The subcommands that configure and run a server."""
