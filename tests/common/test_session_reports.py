"""The reports that tell the leader of sessions."""

from hypothesis import given
from hypothesis import strategies as st

from znoded.common.session_reports import Activity, addresses_in, encode_addresses

LONGS = st.integers(-(2**63), 2**63 - 1)
IDS = st.lists(LONGS, max_size=5).map(tuple)


@given(st.builds(Activity, IDS, LONGS, LONGS, IDS, st.booleans()), st.binary(max_size=9))
def test_a_report_arrives_whole_or_not_at_all(report, later_fields):
    encoded = report.encode()
    assert Activity.decode(encoded) == Activity.decode(encoded + later_fields) == report
    assert [Activity.decode(encoded[:end]) for end in range(len(encoded))] == [None] * len(encoded)


def test_addresses_keep_no_session_alive():
    entries = [(7, 1, "[::1]:4000"), (-8, 2, "h" * 255)]
    assert addresses_in(encode_addresses(entries)) == entries
    assert Activity.decode(encode_addresses(entries)) is None
