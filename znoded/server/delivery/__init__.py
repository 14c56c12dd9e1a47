"""The path of a committed command, from the tree to replies and watch events."""
