"""TLS for all listeners and outgoing connections.

Start at `transport.py`, which runs the handshake and then passes all data through `records.py`. `contexts.py` builds
the OpenSSL contexts from PEM files or key stores. `trust.py` and `revocation.py` verify the peer's certificate.
`shared_lists.py` and `removed_cas.py` close open connections whose certificate is no longer trusted.
"""
