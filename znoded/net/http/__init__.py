"""HTTP connections with limits, below the admin router and the HTTP API."""
