"""The framing of a multi's items, for code that needs none of their records."""

import struct

from znoded.jute.ops import Op

#: The header before each op and each result: type, done, err.
MULTI_HEADER = struct.Struct(">i?i")
#: The end marker after the last op or result.
MULTI_END = MULTI_HEADER.pack(Op.ERROR, True, -1)
