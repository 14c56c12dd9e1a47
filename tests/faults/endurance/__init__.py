"""A month in the life of a cluster, compressed: `make endurance`."""
