"""The API's HTTP server: connections, their limits, and the routing of calls to handlers.

`site` builds the API's parts and accepts connections. A call arrives as an HTTP request (`connections`) or as a frame
(`multiplexer`). `dispatch` has `request` parse and authenticate it, runs its handler, and sends the response. A stream
over plain HTTP is written through `sink`. `reservations` and `large_calls` bound the memory that calls use.

Begin with `Api.serve` in dispatch.py.
"""
