"""Applies committed commands to the tree, and sends the resulting replies and watch events.

Start at `delivery.py`, which applies a batch. `notifications.py` groups its events, and `flusher.py` sends the output.
After a reconnect, `set_watches.py` replays missed events, except those that `receipts.py` knows to have arrived.
"""
