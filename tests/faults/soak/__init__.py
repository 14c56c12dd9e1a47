"""A cluster under more load than it can take, for a long time: `make soak`."""
