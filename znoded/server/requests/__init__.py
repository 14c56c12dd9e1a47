"""Turns the bytes received from clients into replies and proposals.

Start at `pipeline.py`, which parses the requests. Writes go to the log through `write_batch.py`. Reads wait for the
leader's confirmation in `read_gate.py`, and `answers.py` has their handlers. Under load, requests wait in `queue.py`.
`authenticator.py` handles logins.
"""
