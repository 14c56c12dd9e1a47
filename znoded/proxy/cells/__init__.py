"""Several cells behind one proxy process: a `Proxy` for each, and the routing of connections and API requests."""
