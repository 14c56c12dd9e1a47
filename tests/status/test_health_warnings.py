"""What gets a warning, and the ordinary case next to it that gets none."""

import re

import pytest

from znoded.status.health_warnings import DAY_S, ServerMetrics, health_warnings

NOW_S = 1_800_000_000
GB = 10**9
HOURLY = {"backup_interval_seconds": 3600.0}


def certificate(use, left_days):
    return {f"{use}_certificate_expiry_timestamp_seconds": NOW_S + left_days * DAY_S}


def disk(free_gb, size_gb):
    return {"disk_free_bytes": free_gb * GB, "disk_size_bytes": size_gb * GB}


def memory(percent):
    return {"memory_used_bytes": percent, "memory_room_bytes": 100}


def warnings(leader, other):
    servers = [ServerMetrics("member 1", {"server_state": "leader"} | leader), ServerMetrics("member 2", other)]
    return [f"{kind}: {message}" for kind, message in health_warnings(servers, NOW_S)]


@pytest.mark.parametrize(
    ("leader", "other", "expected"),
    [
        (HOURLY | {"scheduled_backup_failures": "2"}, {}, "has failed 2 times at member 1"),
        (HOURLY | {"scheduled_backup_due_seconds": 7200.5}, {}, "is 2h overdue at member 1"),
        ({"backup_interval_seconds": 0}, HOURLY, "none is taken while member 1 leads"),
        ({}, {"failed_backup_timestamp_seconds": NOW_S}, "member 2 failed at 2027-01-15 08:00:00 UTC"),
        ({}, certificate("peer", 13) | certificate("admin", 13), "member 2 (peer, admin) expires in 13d"),
        ({}, certificate("client_ca", -1), "(client CA) expired at 2027-01-14 08:00:00 UTC"),
        ({}, certificate("api", 0.125), "expires in 3h"),
        ({}, certificate("api", -1e30), "expired at an unknown time"),
        ({}, disk(1, 20), "disk: member 2 has only 1.0 GB of 20.0 GB free"),
        ({}, disk(0, 20) | {"writes_accepted": 0}, "disk: member 2 refuses writes"),
        ({}, memory(80), "memory: the tree takes 80% of what member 2 has"),
        (memory(90) | {"tree_memory_bytes": 90, "tree_memory_limit_bytes": 100}, {}, "writes that do not fit"),
        ({"keyspace_bytes": 9, "keyspace_limit_bytes": 10}, {}, "90% of limits.keyspace_bytes"),
    ],
)
def test_a_fault_gets_one_warning(leader, other, expected):
    (warning,) = warnings(leader, other)
    assert expected in warning


ORDINARY = {
    "ZooKeeper": ({}, {}),
    "no schedule": ({"backup_interval_seconds": 0, "last_backup_timestamp_seconds": 1}, {}),
    "just started": (HOURLY | {"scheduled_backup_due_seconds": 60, "last_backup_timestamp_seconds": 1}, HOURLY),
    "former leader": (HOURLY, HOURLY | {"scheduled_backup_failures": 3}),
    "success elsewhere": ({"last_backup_timestamp_seconds": NOW_S}, {"failed_backup_timestamp_seconds": NOW_S - 9}),
    "old failure": ({"failed_backup_timestamp_seconds": NOW_S - 2 * DAY_S}, {}),
    "renewed in time": (certificate("peer", 300), certificate("peer", 15)),
    "small and large disk": (disk(0.5, 1), disk(100, 2000)),
    "memory": (memory(79), {"memory_used_bytes": 5, "memory_room_bytes": 0}),
    "no numbers": ({"disk_size_bytes": "nan", "keyspace_limit_bytes": "inf"}, {"backpressure": [None]}),
}


@pytest.mark.parametrize("case", ORDINARY)
def test_an_ordinary_cluster_gets_none(case):
    assert warnings(*ORDINARY[case]) == []


def test_a_warning_names_just_the_members_that_it_is_about():
    full = {"tree_memory_bytes": 90, "tree_memory_limit_bytes": 100, "tree_memory_limit_member": 0}
    lists = {"a_certificate_revocations": 3, "b_certificate_revocations": 5}
    for leader, other, expected in [
        ({}, {"unimported_zookeeper_data": 1}, ["import 2"]),
        ({}, {"writes_accepted": "0"}, ["disk 2"]),
        (disk(9, 2000), disk(1, 11), ["disk 1", "disk 2"]),
        ({}, {"certificate_deadlines_due": 1}, ["certificate 2"]),
        ({}, certificate("peer", 300) | certificate("api", 2) | certificate("admin", 3), ["certificate 2"] * 2),
        (lists, lists | {"b_certificate_revocations": 4}, ["revocation 2 1"]),
        (lists, dict.fromkeys(lists, 4), ["revocation 1 2", "revocation 2 1"]),
        (lists, {"a_certificate_revocations": 3}, []),
        ({}, {"unstored_revocation_lists": 1}, ["revocation 2"]),
        ({}, {"CN_3da_certificate_list_missing": 1}, ["revocation 2"]),
        (full, memory(85) | {"server_state": "follower"}, ["memory 0"]),
        (full, memory(85) | {"server_state": "observer"}, ["memory 0", "memory 2"]),
        (full | {"tree_memory_bytes": 10}, full, []),
        ({"backpressure": 1}, {"unstored_bytes": 5, "unstored_limit_bytes": 10}, ["backpressure 2"]),
        ({"log_backlog_bytes": 5, "log_backlog_limit_bytes": 10}, {"backpressure": 1}, ["backpressure 1"]),
        (HOURLY | {"server_state": "standalone", "scheduled_backup_failures": 1}, {}, ["backup 1"]),
        ({"backup_interval_seconds": DAY_S, "scheduled_backup_due_seconds": 3601}, {}, ["backup 1"]),
        ({"backup_interval_seconds": 60, "scheduled_backup_due_seconds": 61}, {}, ["backup 1"]),
        ({"backup_interval_seconds": 1, "scheduled_backup_due_seconds": 10}, {}, []),
    ]:
        named = [" ".join(re.findall(r"^\w+|(?<=member )\d", each)) for each in warnings(leader, other)]
        assert named == expected, (leader, other)
