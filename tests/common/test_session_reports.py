"""The reports that tell the leader of sessions."""

from hypothesis import given
from hypothesis import strategies as st

from znoded.common.session_reports import Activity, ClientEntry, ClientReport

LONGS = st.integers(-(2**63), 2**63 - 1)
IDS = st.lists(LONGS, max_size=5).map(tuple)


@given(st.builds(Activity, IDS, LONGS, LONGS, IDS, st.booleans()), st.binary(max_size=9))
def test_a_report_arrives_whole_or_not_at_all(report, later_fields):
    encoded = report.encode()
    assert Activity.decode(encoded) == Activity.decode(encoded + later_fields) == report
    assert [Activity.decode(encoded[:end]) for end in range(len(encoded))] == [None] * len(encoded)


def test_clients_keep_no_session_alive():
    report = ClientReport(9, [ClientEntry(7, 1, 0, b""), ClientEntry(-8, 2, 3, b"h" * 2_000)])
    assert (ClientReport.decode(report.encode()), Activity.decode(report.encode())) == (report, None)
    assert ClientReport.decode(report.encode()[:-1]) is ClientReport.decode(Activity((1,), 2, 3).encode()) is None
