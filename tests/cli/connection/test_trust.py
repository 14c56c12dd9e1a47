"""The decisions on servers: which get a login, and which hosts are passed over."""

import pytest

from znoded.cli.connection.discovery import without_remnants
from znoded.cli.connection.servers import Server
from znoded.cli.connection.trust import Origin, PlainHttp, Proof, Trust, trust

#: The origin, the proof, and the verdicts without and with `--cluster-id`.
VERDICTS = """
NAMED            CERTAIN  LOGIN      LOGIN
NAMED            VOUCHED  LOGIN      REFUSED
NAMED            NONE     LOGIN      REFUSED
GIVEN            CERTAIN  LOGIN      LOGIN
GIVEN            VOUCHED  LOGIN      REFUSED
GIVEN            NONE     REFUSED    REFUSED
DISCOVERED       CERTAIN  LOGIN      LOGIN
DISCOVERED       VOUCHED  LOGIN      REFUSED
DISCOVERED       NONE     REFUSED    REFUSED
OUTSIDE_PROFILE  CERTAIN  LOGIN      LOGIN
OUTSIDE_PROFILE  VOUCHED  ANONYMOUS  ANONYMOUS
OUTSIDE_PROFILE  NONE     ANONYMOUS  ANONYMOUS
"""
SERVING, OTHER, LEADERLESS = Server("01"), Server("02"), Server("02", has_leader=False)


@pytest.mark.parametrize("row", [line.split() for line in VERDICTS.strip().splitlines()], ids="-".join)
def test_who_gets_the_login(row):
    origin, proof, *verdicts = row
    assert [trust(Origin[origin], Proof[proof], is_pinned).name for is_pinned in (False, True)] == verdicts


@pytest.mark.parametrize(
    ("is_plain_secret", "is_on_this_machine", "user_chose_tls", "verdict"),
    [
        (True, False, False, Trust.LOGIN),
        (True, True, True, Trust.LOGIN),
        (True, False, True, Trust.ANONYMOUS),
        (False, True, False, Trust.ANONYMOUS),
    ],
)
def test_only_the_user_may_expose_a_secret(is_plain_secret, is_on_this_machine, user_chose_tls, verdict):
    http = PlainHttp(is_plain_secret, is_on_this_machine, user_chose_tls)
    assert trust(Origin.DISCOVERED, Proof.CERTAIN, False, http) is verdict
    assert trust(Origin.DISCOVERED, Proof.NONE, False, http) is Trust.REFUSED
    assert trust(Origin.GIVEN, Proof.CERTAIN, False, http) is Trust.LOGIN


@pytest.mark.parametrize(
    ("servers", "host_count", "kept"),
    [
        ([SERVING, LEADERLESS], 3, 1),
        ([SERVING, LEADERLESS], 2, 2),
        ([SERVING, LEADERLESS, LEADERLESS], 3, 3),
        ([SERVING, SERVING, OTHER], 3, 3),
        ([OTHER, LEADERLESS], 3, 2),
    ],
)
def test_only_a_leaderless_minority_of_another_cluster_is_passed_over(servers, host_count, kept):
    assert list(without_remnants(dict(enumerate(servers)), host_count).values()) == servers[:kept]
