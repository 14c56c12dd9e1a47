"""The subcommands that back up, restore and recover a cluster's data."""
