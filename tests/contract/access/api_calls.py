"""The requests of the HTTP API and of the web page that create znodes."""

from functools import partial

from tests.contract.access.call import Calls
from tests.contract.access.trial import Refused

CALLS = Calls()
SESSION_TIMEOUT_MS = 4000


def checked(status, answer):
    assert status < 500, answer
    if status != 200:
        raise Refused(answer)
    return answer


def ask(trial, route, **fields):
    """Send a request as the caller, in a new session."""
    api = trial.server.api
    return checked(*api.ask(route, {"session": api.session(SESSION_TIMEOUT_MS), **fields}, user=trial.login))


def write(trial, op, to, **flags):
    ask(trial, "txn", then=[{"op": op, "key": getattr(trial.world, to), "text": "v", **flags}])


for op, target, flags in [
    ("put", "new", ()),
    ("put", "deep", ("parents",)),
    ("put", "other", ("parents",)),
    ("put", "deep", ("parents", "ephemeral")),
    ("create", "new", ()),
    ("create", "deep", ("parents", "ephemeral", "sequential")),
]:
    act = partial(write, op=op, to=target, **dict.fromkeys(flags, True))
    CALLS.add(" ".join(["API", op, *flags, "at", target]), "api txn")(act)


@CALLS.add("API txn whose else creates a key and its child", "api txn")
def create_two_levels(trial):
    world = trial.world
    never = {"target": "version", "key": world.new, "is": "=", "number": 7}
    creates = [{"op": "create", "key": key, "text": "v"} for key in (world.new, world.deep)]
    ask(trial, "txn", compare=[never], **{"else": creates})


@CALLS.add("API lock", "api lock_acquire")
def lock(trial):
    ask(trial, "lock/acquire", lock=trial.world.deep)


@CALLS.add("API shared lock at an existing path", "api lock_acquire")
def shared_lock(trial):
    ask(trial, "lock/acquire", lock=trial.world.source, shared=True)


@CALLS.add("API campaign", "api election_campaign")
def campaign(trial):
    ask(trial, "election/campaign", election=trial.world.deep)


@CALLS.add("API withdrawal of a contender that never came", "api lock_release", can_be_refused=False)
def withdraw(trial):
    ask(trial, "lock/release", lock=trial.world.deep, contender="0" * 32)


def set_lock_delay(trial, path):
    trial.superuser.create(f"/zookeeper/lock_delay{path}", b"60000", makepath=True)
    trial.begin()


def is_delayed(trial, path):
    return any(name.startswith("kept-") for name in trial.superuser.get_children(path))


@CALLS.add("API lock whose session expires, with a lock-delay", "api lock_acquire")
def expire(trial):
    set_lock_delay(trial, path := trial.world.source)
    ask(trial, "lock/acquire", lock=path)
    trial.server.api.pass_time(2 * SESSION_TIMEOUT_MS / 1000, step_s=1)
    assert is_delayed(trial, path)


@CALLS.add("web page's create", "POST /ui/api/txn")
def create_on_the_page(trial):
    fields = {"then": [{"op": "create", "key": trial.world.new, "text": "v"}]}
    checked(*trial.server.admin.json("/ui/api/txn", fields=fields, user=trial.login))
