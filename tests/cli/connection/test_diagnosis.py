"""The cause that a command gives for a port without service, and the file that it blames."""

import json

from znoded.cli.connection.diagnosis import NOT_SERVING, diagnosis
from znoded.cli.connection.stale_files import remedy
from znoded.cli.connection.zk_client import Connection

IDLE = {"srvr": "This ZooKeeper instance is not currently serving requests"}
OWN = {"cluster_id": "01", "member": 1, "is_migrating": False, "has_leader": False, "not_serving": "<why>"}


def test_the_answer_to_srvr_tells_the_cause(scripted):
    signs = NOT_SERVING, "<why>", "<seen>", "--timeout", "srvr", "login", "certificate"
    for answers, expected in [
        (IDLE, [NOT_SERVING]),
        ({"srvr": "Mode: read-only"}, [NOT_SERVING]),
        ([IDLE, {"srvr": json.dumps(OWN)}], [NOT_SERVING, "<why>"]),
        ({"srvr": "srvr is not executed because it is not in the whitelist."}, ["<seen>", "srvr"]),
        ({"srvr": "Mode: leader"}, ["<seen>", "login"]),
        (TimeoutError(), ["--timeout"]),
        (ConnectionResetError(), ["<seen>", "certificate"]),
    ]:
        scripted.words[1] = answers
        cause = diagnosis(("127.0.0.1", 1), "<seen>", None)
        assert [each for each in signs if each in cause] == expected


def test_only_the_file_behind_a_failure_is_blamed():
    files = {"tls_cert": "own.crt", "tls_ca": "ca.crt", "profile": "p.toml"}
    for cause, from_profile, blamed in [
        ("your client certificate has expired (--tls-cert)", "hosts", ["own.crt"]),
        ("its CA: verify failed: unable to get local issuer", "hosts", ["ca.crt"]),
        ("not of the cluster of --cluster-id (01)", "cluster_id", ["p.toml"]),
        ("not of the cluster of --cluster-id (01)", "hosts", []),
        ("cannot connect to a:1", "hosts", ["p.toml"]),
        ("cannot connect to a:1", "cluster_id", []),
        (f"cannot connect to a:1: {NOT_SERVING}", "hosts", []),
    ]:
        advice = remedy(Connection(**files, from_profile=frozenset([from_profile])), cause)
        assert [each for each in files.values() if each in advice] == blamed, cause
