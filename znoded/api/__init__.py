"""The native API: sessions, transactions, locks, elections and watches over HTTP/JSON.

docs/reference/http-api.md describes it.
"""
