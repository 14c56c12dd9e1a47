"""The recipes, which `znoded lock` uses, pass on the ACL above their znodes."""

from contextlib import contextmanager

import pytest
from kazoo.exceptions import NoAuthError, NoNodeError

from tests.cli.running import connected
from tests.cli.scene import acl
from znoded.recipes import FencedLock, LeaseLost, Registration
from znoded.recipes.inheritance import Inheritance


@contextmanager
def lock(client):
    with FencedLock(client, "/v/p/q"):
        yield


@contextmanager
def registration(client):
    with Registration(client, "/v/p/q", "host", 80):
        yield


@contextmanager
def guarded(client):
    with FencedLock(client, "/lock") as lease, lease.guarded() as transaction:
        for path in "/v/p", "/v/p/q", "/v/p/q/key":
            transaction.create(path)
    yield


RECIPES = pytest.mark.parametrize("recipe", [lock, registration, guarded])


def acls_below(scene):
    return {each[1] if isinstance(each, tuple) else "all" for path, each in scene.state().items() if "/v/" in path}


def as_bob(scene, **options):
    return connected(scene.hosts, auth_data=[("digest", "bob:pw")], **options)


@RECIPES
@pytest.mark.parametrize(
    ("above", "expected"),
    [
        ("all", "all"),
        ("ann bob", "ann bob"),
        ("bob:cdrw", "bob:cdrw"),
        ("ann bob:cdrw", "ann bob:cdrw"),
        ("all:cr", "all:cr bob"),
        ("here:cr", "here:cr bob"),
    ],
)
def test_new_znodes_are_protected_as_the_one_above(scene, recipe, above, expected):
    scene.put({"/v": ("", above)})
    with as_bob(scene) as client, recipe(client):
        assert acls_below(scene) == {expected}
        assert len(scene.client.get_children("/v/p/q")) in (1, 3)


@RECIPES
def test_a_default_acl_is_used_as_it_is(scene, recipe):
    scene.put({"/v": ("", "ann bob")})
    with as_bob(scene, default_acl=acl("all")) as client, recipe(client):
        assert acls_below(scene) == {"all"}


@RECIPES
def test_a_client_without_a_login_creates_nothing_that_it_could_not_use(scene, recipe):
    scene.put({"/v": ("", "all:cr")})
    with connected(scene.hosts) as client, pytest.raises(NoAuthError, match="no login"), recipe(client):
        pass
    assert not acls_below(scene)


@pytest.mark.parametrize("recipe", [lock, registration])
def test_a_server_that_cannot_pass_on_a_hidden_acl_is_named_with_the_way_out(scene, recipe, monkeypatch):
    scene.put({"/v": ("", "ann bob:cdrw")})
    monkeypatch.setattr("znoded.tree.create.requested_use", lambda tree, acl: 0)
    with as_bob(scene) as client, pytest.raises(NoAuthError, match="default_acl"), recipe(client):
        pass
    assert not acls_below(scene)


@pytest.mark.parametrize(("above", "text"), [("all:cr", "could not release"), ("ann all:cr", None)])
def test_a_lock_refuses_who_could_not_release_it(scene, above, text):
    scene.put({"/v/lock": ("", above)})
    with as_bob(scene) as client, pytest.raises(NoAuthError, match=text):
        FencedLock(client, "/v/lock").acquire()
    assert scene.client.get_children("/v/lock") == []


def test_an_acl_that_denied_creates_a_moment_ago_is_not_passed_on(scene, monkeypatch):
    def read_and_open(self, path, read=Inheritance.read):
        found = read(self, path)
        scene.put({"/v": ("", "all")})
        return found

    scene.put({"/v": ("", "all:drwa")})
    monkeypatch.setattr(Inheritance, "read", read_and_open)
    with as_bob(scene) as client, lock(client):
        assert acls_below(scene) == {"all"}


def test_a_guarded_create_without_a_parent_reports_a_lost_lock_first(scene):
    with as_bob(scene) as client, FencedLock(client, "/lock") as lease:
        for error in NoNodeError, LeaseLost:
            transaction = lease.guarded()
            transaction.create("/missing/key")
            if error is LeaseLost:
                scene.client.delete(lease.node)
            pytest.raises(error, transaction.commit)
