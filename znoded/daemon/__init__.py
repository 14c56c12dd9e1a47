"""What `twistd znoded` and `twistd znoded-proxy` have in common: options, the start and the stop."""
