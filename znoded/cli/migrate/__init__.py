"""The subcommands that migrate from ZooKeeper and back."""
