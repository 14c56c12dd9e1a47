"""The subcommands that show and operate a running cluster."""
