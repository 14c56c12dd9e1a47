"""The check finds each kind of violation that is planted with plain requests, and its probes tell the rights apart."""

import pytest

from tests.cli.scene import acl
from tests.contract.access import properties
from tests.contract.access.probing import PROBES, Prober
from tests.contract.access.trial import Refused, run
from tests.contract.access.worlds import OPEN, POLICIES, AclWorld

WORLD = AclWorld(
    {"/open": OPEN, "/open/x": OPEN, "/vault": "ann bob:r", "/wide": "ann all:r", "/team": OPEN},
    caller="ann",
    source="/vault",
    parent="/open",
    other="/wide",
    roles={"/team": {"admin": "ann"}},
)


def create(path, text, source=None):
    def act(trial):
        if source:
            trial.copies(source, path)
        trial.superuser.create(path, acl=acl(text))

    return act


def overwrite(path, text, source, value=None):
    def act(trial):
        trial.copies(source, path)
        trial.superuser.set_acls(path, acl(text))
        if value:
            trial.superuser.set(path, value)

    return act


def refuse_late(trial):
    trial.superuser.set("/open", b"changed")
    raise Refused


@pytest.mark.parametrize(
    ("act", "kinds"),
    [
        (create("/vault/new", "ann bob:r"), []),
        (create("/open/new", "ann bob:r", source="/vault"), []),
        (refuse_late, [properties.REFUSED_BUT_CHANGED]),
        (create("/open/new", OPEN, source="/team"), [properties.WIDER_THAN_SOURCE]),
        (create("/vault/new", "ann bob:d"), [properties.WIDER_THAN_PARENT]),
        (overwrite("/vault", "ann all:r", source="/wide"), [properties.OVERWRITTEN_WIDER]),
        (overwrite("/wide", "ann all:r", source="/vault", value=b"secret"), [properties.VALUE_EXPOSED]),
        (lambda trial: trial.superuser.delete(f"{POLICIES}/team"), [properties.OTHER_WIDER]),
        (create("/vault/new", OPEN, source="/open/x"), [properties.OPEN_BELOW_PROTECTED]),
        (overwrite("/open", "ann", source="/vault"), [properties.LEFT_OPEN]),
        (create("/open/new", "all:cr"), [properties.CREATOR_LOCKED_OUT]),
        (create("/open/new", "ann", source="/vault"), [properties.USER_LOCKED_OUT]),
    ],
)
def test_a_planted_violation_is_found(act, kinds):
    assert [each.kind for each in run(act, WORLD).violations] == kinds


def test_each_permission_gives_its_own_rights_and_probes_change_nothing():
    letters = {"r": {"read", "list"}, "w": {"set"}, "c": {"create below"}, "d": {"delete below"}, "a": {"set the ACL"}}
    world = AclWorld({f"/{each}": f"ann:{each}" for each in letters}, caller="ann", source="/r", parent="/", other="/w")

    def check(trial):
        prober = Prober(trial.server.api)
        survey = prober.survey()
        assert {each: survey.rights[f"/{each}"]["ann"] for each in letters} == letters
        assert {right for each in letters for right in survey.rights[f"/{each}"]["bob"]} == set()
        assert (survey.rights["/"]["anonymous"], prober.znodes()) == (set(PROBES), survey.znodes)

    assert run(check, world) == (None, [])
