"""The HTTP API: sessions, transactions, locks, elections and watches, in JSON.

docs/reference/http-api.md describes it.
"""
