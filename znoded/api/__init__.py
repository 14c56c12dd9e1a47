"""The HTTP API: sessions, transactions, locks, elections and watches, in JSON.

`transport` receives a call, checks it against openapi.json, and passes it to a handler in `keys`, `locks` or `watches`.
The handlers read the member's tree, and go through `backend` for read barriers and writes. The modules at this level
are shared by the four packages and import none of them.

Begin with transport/dispatch.py. docs/reference/http-api.md describes the API for its users.
"""
