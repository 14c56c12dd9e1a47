"""The codec for ZooKeeper's wire protocol, named after its serialization format, jute. It does no I/O.

`frames.py` splits a byte stream into payloads, and a `Reader` (`primitives.py`) decodes their values. Start at
`records.py`, which declares requests and replies with the field types in `fields.py`. `ops.py` and `errors.py` hold the
codes, and `txns.py` decodes ZooKeeper's transaction log. "protocol.md N" cites docs/internals/protocol.md.
"""
