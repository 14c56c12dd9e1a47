"""A copy has its source's ACL, unless tenants' roles differ between the two. Then the user chooses."""

import json

import pytest

from tests.admin.harness import SUPER
from tests.cli.running import Znoded, connected
from tests.cli.scene import ANN, BOB, acl, entries, facts, short

pytestmark = pytest.mark.tier("ci")


WIDEN, NARROW = "--widen-acls", "--narrow-acls"
ROOT = "--auth", f"digest:{SUPER}"
EVE = "--auth", "digest:eve:pw"
ID = {name: entries(name)[0].removesuffix(":cdrwa") for name in ("ann", "bob", "eve")}


@pytest.fixture
def znoded(memory_server):
    """Ann is the admin of /t, and Bob a writer. Only Bob may use /t/bob."""
    znoded = Znoded(memory_server.address)
    znoded.ok("tenant", "set", "t", "--grant", "admin", ID["ann"], "--grant", "writer", ID["bob"], *ROOT)
    znoded.ok("tenant", "set", "t", "--prefix", "/t/bob", "--grant", "writer", ID["bob"], *ROOT)
    for path in "/t/a/key", "/t/bob/key", "/open/key":
        znoded.ok("create", "-p", path, "secret", *BOB)
    return znoded


@pytest.fixture
def client(memory_server):
    with connected(memory_server.address, auth_data=[("digest", SUPER)]) as client:
        yield client


@pytest.fixture(params=["cp", "mv", "load", "apply"])
def copy(request, znoded):
    def run(source, target, *options):
        if request.param in ("cp", "mv"):
            return znoded(request.param, *["-r"] * (request.param == "cp"), source, target, *options)
        return znoded(request.param, target, "-", *options, stdin=znoded("dump", source, *ROOT).raw)

    return run


@pytest.mark.parametrize("login", [ANN, BOB, ROOT])
@pytest.mark.parametrize(("source", "target"), [("/t/a", "/out"), ("/open", "/t/in")])
def test_a_copy_across_a_tenants_border_is_refused_with_both_flags(copy, client, login, source, target):
    done = copy(source, target, *login)
    assert (done.status, WIDEN in done.err, NARROW in done.err, client.exists(target)) == (1, True, True, None)
    assert (copy(source, target, WIDEN, *login).status, short(client.get_acls(f"{target}/key")[0])) == (0, "all")


@pytest.mark.parametrize(("login", "users"), [(ANN, "ann bob:cdrw"), (BOB, "bob")])
def test_a_narrowed_copy_has_the_roles_as_its_acl_as_far_as_the_caller_may_read_them(copy, client, login, users):
    assert copy("/t/a", "/out", NARROW, *login).status == 0
    assert {short(client.get_acls(path)[0]) for path in ("/out", "/out/key")} == {users}


def test_a_prefix_is_a_border_too(copy):
    assert facts(copy("/t/bob/key", "/t/a/new", *BOB).err) == ["/t/a/new /t/bob"]


@pytest.mark.parametrize(("source", "target"), [("/t/a", "/t/b/c"), ("/t/bob/key", "/t/bob/new"), ("/open", "/new")])
def test_a_copy_under_the_same_roles_needs_no_flag(copy, source, target):
    assert copy(source, target, *BOB).status == 0


def test_a_copy_that_its_acl_keeps_private_may_leave_the_tenant(copy, client):
    client.create("/t/own", b"", acl("ann"))
    assert copy("/t/own", "/out", *ANN).status == 0


def test_the_owner_restores_a_prefix_or_a_tenant_below_a_parent_that_is_closed_to_it(znoded, client):
    client.set_acls("/", acl("all:r"))
    znoded.ok("tenant", "set", "t", "--prefix", "/t/eve", "--grant", "writer", ID["eve"], *ROOT)
    client.create("/t/eve/key", b"1", makepath=True)
    for path, login in ("/t/eve", EVE), ("/t", ROOT):
        file = znoded("dump", path, *login).raw
        znoded.ok("rm", "-r", path, *login)
        znoded.ok("load", path, *login, stdin=file)
        assert znoded.ok("get", "/t/eve/key", *EVE) == "1"


@pytest.mark.parametrize(("chroot", "root"), [("", "/"), ("", "/t/a"), ("/t", "/a")])
def test_a_dump_takes_the_fact_of_its_roles_to_another_cluster(znoded, memory_server, memory_network, chroot, root):
    file = Znoded(memory_server.address + chroot)("dump", root, *ROOT).raw
    record = json.loads(file)["roles"]
    assert (record["root"], record["paths"]["/t"]) == (chroot + root, entries("ann bob:cdrw"))
    other, command = Znoded(memory_network.start().address), ("load", chroot + root, "--skip-existing", *ROOT)
    for grant in [], ["--prefix", "/t/other", "--grant", "admin", ID["ann"]], ["--grant", "reader", "world:anyone"]:
        other.ok("tenant", "set", "t", *grant, *ROOT)
        assert "give the target the source's roles first" in other.fails(*command, stdin=file)
    other.ok("tenant", "set", "t", "--file", "-", "--drop-roles", *ROOT, stdin=znoded("tenant", "show", "t", *ROOT).raw)
    other.ok(*command, stdin=file)
    assert (other.ok("get", "/t/a/key", *BOB), other("get", "/t/a/key").status) == ("secret", 1)


def test_on_its_own_cluster_a_dump_follows_the_present_roles_unless_its_path_has_lost_them(znoded):
    files = {path: znoded("dump", path, *BOB).raw for path in ("/t/a", "/t/bob")}
    policy = json.loads(znoded.ok("tenant", "set", "t", "--grant", "writer", ID["eve"], *ROOT))
    znoded.ok(
        "tenant",
        "set",
        "t",
        "--file",
        "-",
        "--drop-roles",
        *ROOT,
        stdin=json.dumps({"roles": policy["roles"]}).encode(),
    )
    for path, status in ("/t/a", 0), ("/t/bob", 1):
        znoded.ok("rm", "-r", path, *BOB)
        assert znoded("load", path, *BOB, stdin=files[path]).status == status


def test_a_dump_without_that_record_has_the_roles_of_its_path(znoded, memory_server):
    assert "roles" not in json.loads(znoded.ok("dump", "/open"))
    fields = json.loads(znoded.ok("dump", "/t/a", *BOB))
    del fields["roles"]
    for login in BOB, EVE:
        assert WIDEN in znoded.fails("load", "/out", *login, stdin=json.dumps(fields).encode())
    in_chroot = Znoded(memory_server.address + "/open")
    assert WIDEN in in_chroot.fails("load", "/t/a", *BOB, stdin=json.dumps(fields).encode())
    znoded.ok("load", "/t/b", *BOB, stdin=json.dumps(fields).encode())


@pytest.mark.parametrize(
    "roles", [{"more": 1}, {"root": "t"}, {"cluster_id": 1}, {"paths": []}, {"paths": {"/t": ["x"]}}]
)
def test_a_malformed_record_is_named(znoded, roles):
    file = json.dumps(
        json.loads(znoded.ok("dump", "/open")) | {"roles": {"root": "/", "cluster_id": "", "paths": {}} | roles}
    ).encode()
    assert '"roles": ' in znoded.fails("load", "/new", stdin=file)


def test_a_policy_and_a_quota_are_not_copied_into_the_open(znoded, client):
    client.create("/zookeeper/quota/t")
    for source in "/zookeeper/tenants/t", "/zookeeper/quota/t":
        assert WIDEN in znoded.fails("cp", source, "/out", *ANN)


def test_roles_are_removed_only_on_request(znoded):
    policy, was = "/zookeeper/tenants/t", znoded.ok("tenant", "show", "t", *ROOT)
    file = json.dumps({"format": "znoded-dump", "version": 1, "root": policy, "znodes": [{"path": policy}]}).encode()
    without_prefix = json.dumps({"roles": json.loads(was)["roles"]}).encode()
    for words, stdin in [
        (["tenant", "remove", "t"], b""),
        (["tenant", "set", "t", "--file", "-"], b"{}"),
        (["tenant", "set", "t", "--file", "-"], without_prefix),
        (["rm", policy], b""),
        (["set", policy, "-"], without_prefix),
        (["rm", "-r", "/zookeeper/tenants"], b""),
        (["load", policy, "--overwrite"], file),
    ]:
        assert "--drop-roles" in znoded.fails(*words, *ROOT, stdin=stdin)
    znoded.ok("tenant", "set", "t", "--file", "-", *ROOT, stdin=was.encode())
    znoded.ok("tenant", "set", "t", "--file", "-", "--drop-roles", *ROOT, stdin=without_prefix)
    znoded.ok("tenant", "remove", "t", "--drop-roles", *ROOT)
    assert znoded.ok("get", "/t/a/key") == "secret"
    znoded.ok("tenant", "set", "limits", "--max-znodes", 5, *ROOT)
    znoded.ok("tenant", "remove", "limits", *ROOT)


def test_a_write_that_the_role_would_deny_halfway_is_refused_beforehand(znoded, client):
    client.create("/t/closed", b"", acl("all:r"))
    client.create("/t/closed/key")
    assert "a writer of /t may not set its ACL" in znoded.fails("cp", "-r", "/t/closed", "/t/new", *BOB)
    assert client.exists("/t/new") is None
    done = znoded("cp", "-r", "-n", "/t/closed", "/t/new", *BOB)
    assert (done.status, "create\t/t/new" in done.out, "may not set its ACL" in done.err) == (0, True, True)
    znoded.ok("load", "/t/a", "--overwrite", *BOB, stdin=znoded("dump", "/t/a", *BOB).raw)


@pytest.mark.parametrize("role", ["", "reader"])
def test_a_plan_hides_what_roles_protect(znoded, tmp_path, role):
    if role:
        znoded.ok("tenant", "set", "t", "--grant", role, "world:anyone", *ROOT)
    (tmp_path / "key").write_text("another")
    out = znoded.ok("apply", "/t/a", tmp_path, "-n", *ANN)
    assert ("secret" in out, "another" in out) == (bool(role),) * 2


def test_a_plan_hides_what_roles_protect_at_the_source(copy):
    assert "secret" not in copy("/t/a", "/out", WIDEN, "-n", *ANN).out
