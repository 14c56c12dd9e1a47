"""Finding and repairing damage, and recovery from lost data or a lost quorum."""
