"""Who the members of a cluster are, and how that changes."""
