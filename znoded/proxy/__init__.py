"""The proxy: the front end of `server` on a copy of the tree in memory, which its upstream keeps up to date."""
