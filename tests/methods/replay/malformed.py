"""The ways in which an encoded record can be wrong."""

from znoded.jute.primitives import INT, encode_int


def variants(record):
    """The record cut at each byte, with bytes behind it, and with other values for each int that may be a length."""
    found = [record[:end] for end in range(len(record))]
    found += [record + tail for tail in (b"\0", b"\xff" * 4, bytes(8), record)]
    for at in range(len(record) - INT.size + 1):
        (value,), rest = INT.unpack_from(record, at), record[at + INT.size :]
        if -1 <= value <= len(rest):
            others = (-1, -2, -4, -(1 << 31), (1 << 31) - 1, 0, value + 1, len(rest), len(rest) + 1)
            found += [record[:at] + encode_int(other) + rest for other in others]
            found += [record[:at] + encode_int(other) + rest[max(value, 0) :] for other in (-1, -2, 0)]
    return [each for each in dict.fromkeys(found) if each != record]
