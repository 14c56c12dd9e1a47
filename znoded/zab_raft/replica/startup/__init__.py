"""From a data directory to a running replica."""
