"""TLS: contexts, key stores, certificate checks and the transport."""
