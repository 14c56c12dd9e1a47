"""Streaming responses: the changes of a key or a prefix, and the leader of an election.

`feed` reads each applied revision from the history, `hits` matches its changes to the watched paths, and `lines`
encodes them. Streams that watch the same path form a group, which shares one queue of lines (`streams`). There are two
kinds: `changes` follows keys, and catches up from the history through `replay`; `observers` follows an election.

Begin with `Feed.advance` in feed.py.
"""
