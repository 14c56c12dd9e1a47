"""Every call keeps the properties of `properties.py`, and is refused only where there is a reason."""

import pytest

from tests.contract.access.table import CALLS
from tests.contract.access.worlds import OPEN, AclWorld, all_open, all_owned, generated, owned

pytestmark = pytest.mark.tier("ci")


#: With release 0.10.0, this seed and the first of SUCCESS_SEEDS show each kind of FAULTS.
SEEDS = (100,)
#: The seeds that a call goes on with until it has succeeded, and until it has been refused.
SUCCESS_SEEDS, REFUSAL_SEEDS = (46, *range(133, 333)), range(37, 237)
MANY_SEEDS = range(1000, 1100)


def each_call(condition=lambda _call: True):
    names = [name for name, call in CALLS.items() if condition(call)]
    return pytest.mark.parametrize("call", [CALLS[name] for name in names], ids=names)


def refusal(call, world, origin):
    """Make the call and check the properties. Return the product's message if it refused, or else None."""
    case = f"{call.name!r} in {origin}: {world}"
    try:
        outcome = call.run(world)
    except Exception as error:
        error.add_note(case)
        raise
    assert not outcome.violations, "\n".join([case, *map(str, outcome.violations), outcome.refusal or ""])
    return outcome.refusal


def require_success(call, make_world, seeds):
    for seed in seeds:
        world, origin = make_world(seed), f"{make_world.__name__}({seed})"
        assert (message := refusal(call, world, origin)) is None, f"{call.name!r} in {origin}: {world}\n{message}"


def check_generated(call, seeds):
    """Check the worlds of the seeds, and of as many more as it takes for a success and for a refusal."""

    def is_refused(seed):
        return refusal(call, generated(seed), f"seed {seed}") is not None

    refused = [is_refused(seed) for seed in seeds]
    if call.must_succeed and all(refused):
        assert not all(map(is_refused, SUCCESS_SEEDS)), f"{call.name!r} is refused in every world"
    if call.can_be_refused and not any(refused):
        assert any(map(is_refused, REFUSAL_SEEDS)), f"{call.name!r} is refused in no world"


@each_call()
def test_a_call_keeps_the_properties(call):
    check_generated(call, SEEDS)


@each_call(lambda call: call.must_succeed)
def test_nothing_is_refused_on_an_open_tree(call):
    require_success(call, all_open, [5])


@each_call(lambda call: call.is_restore)
def test_the_owner_restores_a_whole_protected_subtree(call):
    require_success(call, owned, range(3))


@pytest.mark.tier("units")
@each_call()
def test_many_seeds(call):
    check_generated(call, MANY_SEEDS)
    for make_world in [all_open, all_owned] * call.must_succeed + [owned] * call.is_restore:
        require_success(call, make_world, MANY_SEEDS[:5])


TENANT = AclWorld(
    dict.fromkeys(["/billing", "/billing/config", "/billing/config/password", "/b"], OPEN),
    caller="ann",
    source="/billing/config",
    parent="/",
    other="/b",
    roles={"/billing": {"admin": "ann"}},
)
DROP_BOX = AclWorld({"/apps": "all:cr", "/a": OPEN, "/b": OPEN}, caller="ann", source="/a", parent="/apps", other="/b")
READ_ONLY_ROOT = AclWorld(
    {"/": "all:r", "/app": OPEN, "/app/state": OPEN, "/b": OPEN},
    caller="operator",
    source="/app",
    parent="/",
    other="/b",
)
VAULT = AclWorld({"/vault": "ann", "/a": OPEN, "/b": OPEN}, caller="ann", source="/a", parent="/vault", other="/b")
SERVICE = AclWorld({"/billing": "ann all:r", "/b": OPEN}, caller="ann", source="/billing", parent="/", other="/b")
#: Faults of release 0.10.0, each with its world and the calls that had it.
FAULTS = {
    "a copy out of a tenant is public": (TENANT, "cp -r to new", "dump, load to new", "mv to new"),
    "create locks its creator out": (DROP_BOX, "create --parents"),
    "a load below a read-only root breaks the application": (READ_ONLY_ROOT, "load what was deleted"),
    "the API opens a key below a protected one": (VAULT, "API put at new", "client put"),
    "anybody can rewrite a protected service's address": (SERVICE, "client register", "recipes Registration"),
}


@pytest.mark.parametrize(("fault", "name"), [(fault, name) for fault, (_, *names) in FAULTS.items() for name in names])
def test_a_known_fault_is_gone(fault, name):
    refusal(CALLS[name], FAULTS[fault][0], repr(fault))
