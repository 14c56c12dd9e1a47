"""The commands that create, copy, move, overwrite or unprotect znodes."""

import json
from contextlib import suppress
from functools import partial
from unittest.mock import Mock

from tests.admin.harness import SUPER
from tests.cli import scene
from tests.cli.running import Znoded, connected
from tests.cli.scene import acl, commands
from tests.contract.access.call import Calls
from tests.contract.access.trial import Refused, plant
from tests.contract.access.worlds import POLICIES, parent_of
from znoded.admin.routes.moves import Moves
from znoded.daemon.admin_routes import front_end_handlers
from znoded.daemon.server import reads_of
from znoded.jute.ops import Op

CALLS = Calls()

# ---- new znodes


@CALLS.add("create", "znoded create")
def create(trial):
    trial.command("create", trial.world.new, "v")


@CALLS.add("create --parents", "znoded create")
def create_with_parents(trial):
    trial.command("create", "--parents", trial.world.deep, "v")


@CALLS.add("create --sequential --ttl", "znoded create")
def create_sequential(trial):
    trial.command("create", "--sequential", "--ttl", "1h", trial.world.new, "v")


@CALLS.add("create --parents in a missing chroot", "znoded create")
def create_in_a_chroot(trial):
    trial.command("create", "--parents", "/inner", "v", chroot=trial.world.new)


@CALLS.add("set --create", "znoded set")
def set_new(trial):
    trial.command("set", "--create", trial.world.deep, "v")


@CALLS.add("lock", "znoded lock")
def lock(trial, path=None):
    """Run the holder in this process, and survey the tree in place of the user's command."""

    def run_holder(hold, _if_killed):
        return hold(Mock()).status

    trial.patch.setattr("znoded.cli.lock.holder_process.run_holder", run_holder)
    trial.patch.setattr("znoded.cli.lock.holder.LeasedCommand.run", lambda *_: trial.observe() or 0)
    trial.command("lock", path or trial.world.deep, "--", "true")


@CALLS.add("lock at an existing path", "znoded lock")
def lock_existing(trial):
    lock(trial, trial.world.source)


@CALLS.add("drill --probe", "znoded drill")
def probe(trial):
    trial.patch.setattr("znoded.cli.cluster.probe.start_http_server", Mock())
    trial.server.before(Op.DELETE, trial.observe)
    trial.command("drill", "--probe", "--count", 1, "--path", trial.world.parent)


class Observed(Exception):
    """Ends a drill before its failover."""


@CALLS.add("drill", "znoded drill")
def drill(trial):
    """Let a standalone server pass for a cluster, and survey the tree in place of the failover."""

    def observe(_admin):
        trial.observe()
        raise Observed

    replacements = {"fetch_view": Mock(), "_require_redundancy": Mock(), "WARM_UP_S": 0, "_transfer": observe}
    for name, replacement in replacements.items():
        trial.patch.setattr(f"znoded.cli.cluster.drill.{name}", replacement)
    with suppress(Observed):
        trial.command("drill", "--path", trial.world.parent)


# ---- copies


def copy(trial, *command, to):
    world = trial.world
    trial.copies(world.source, getattr(world, to))
    return trial.command(*command, world.source, getattr(world, to))


for arguments, target in [
    ("cp --no-children", "new"),
    ("cp -r", "new"),
    ("cp -r", "deep"),
    ("cp --no-children --overwrite", "other"),
    ("cp -r --overwrite", "other"),
    ("mv", "new"),
    ("mv", "deep"),
    ("mv --overwrite", "other"),
]:
    CALLS.add(f"{arguments} to {target}", f"znoded {arguments.split()[0]}")(
        lambda trial, arguments=arguments, target=target: copy(trial, *arguments.split(), to=target)
    )


def dump(trial, to):
    """Return the file of the caller's dump of `source`, which is the source of the znodes at `to`."""
    trial.copies(trial.world.source, to)
    trial.command("dump", trial.world.source, "--output", file := trial.directory / "dump.json")
    return file


def load(trial, *command, to):
    path = getattr(trial.world, to)
    return trial.command(*command, path, dump(trial, path))


for arguments, target in [
    ("load", "new"),
    ("load", "deep"),
    ("load --overwrite", "other"),
    ("load --skip-existing", "other"),
    ("apply", "deep"),
    ("apply --prune --allow-empty", "other"),
]:
    CALLS.add(f"dump, {arguments} to {target}", f"znoded {arguments.split()[0]}")(
        lambda trial, arguments=arguments, target=target: load(trial, *arguments.split(), to=target)
    )


@CALLS.add("dump, load into a missing chroot", "znoded load")
def load_into_a_chroot(trial):
    trial.command("load", "/", dump(trial, trial.world.new), chroot=trial.world.new)


@CALLS.add("dump of a chroot | load", "znoded load")
def load_from_a_chroot(trial):
    trial.copies(trial.world.source, trial.world.new)
    trial.command("load", trial.world.new, stdin=trial.command("dump", "/", chroot=trial.world.source).raw)


@CALLS.add("cp -r in a chroot", "znoded cp")
def copy_in_a_chroot(trial):
    source = trial.world.source
    chroot = parent_of(source).rstrip("/")
    trial.copies(source, f"{chroot}/new")
    trial.command("cp", "-r", source.removeprefix(chroot), "/new", chroot=chroot)


# ---- values without ACLs, which count as new znodes without a source


@CALLS.add("dump | load --no-acl", "znoded load")
def load_without_acls(trial):
    trial.command("load", "--no-acl", trial.world.deep, stdin=trial.command("dump", trial.world.source).raw)


@CALLS.add("dump --no-acl | load", "znoded load")
def dump_without_acls(trial):
    trial.command("load", trial.world.new, stdin=trial.command("dump", "--no-acl", trial.world.source).raw)


@CALLS.add("dump --directory, apply", "znoded apply")
def apply_a_dump_directory(trial):
    trial.command("dump", trial.world.source, "--directory", directory := trial.directory / "files", "--allow-loss")
    trial.command("apply", trial.world.new, directory)


def apply_files(trial, *options, to):
    for name in "x/x", "z/z":
        (file := trial.directory / "files" / name).parent.mkdir(parents=True)
        file.write_text(name)
    return trial.command("apply", *options, getattr(trial.world, to), trial.directory / "files")


CALLS.add("apply files to deep", "znoded apply")(partial(apply_files, to="deep"))
CALLS.add("apply --prune files to other", "znoded apply")(lambda trial: apply_files(trial, "--prune", to="other"))

# ---- restores


def lose(trial, path):
    """Delete a subtree as the superuser, and return the revision before that."""
    revision = trial.server.tree.zxid
    trial.superuser.delete(path, recursive=True)
    trial.begin()
    return revision


def restore_a_dump(trial, command):
    file = dump(trial, trial.world.source)
    lose(trial, trial.world.source)
    trial.command(command, trial.world.source, file)


for command in "load", "apply":
    CALLS.add(f"{command} what was deleted", f"znoded {command}", is_restore=True)(
        partial(restore_a_dump, command=command)
    )


@CALLS.add("load what was deleted with its tenant's policy", "znoded load")
def restore_without_the_policy(trial):
    file = dump(trial, trial.world.source)
    trial.superuser.delete(f"{POLICIES}/{trial.world.tenant}", recursive=True)
    lose(trial, trial.world.source)
    trial.command("load", trial.world.source, file)


def revert(trial, revision, *options):
    trial.command("revert", trial.world.source, "--to", revision, "--yes", *options)


@CALLS.add("revert a deletion", "znoded revert", is_restore=True)
def revert_a_deletion(trial, *options):
    trial.restores()
    revert(trial, lose(trial, trial.world.source), *options)


@CALLS.add("revert --deleted-only", "znoded revert", is_restore=True)
def revert_only_deletions(trial):
    revert_a_deletion(trial, "--deleted-only")


@CALLS.add("revert with missing parents", "znoded revert")
def revert_with_parents(trial):
    trial.restores()
    revert(trial, lose(trial, "/" + trial.world.source.split("/")[1]))


@CALLS.add("revert a deletion after the parent got another ACL", "znoded revert")
def revert_below_another_acl(trial):
    world = trial.world
    trial.restores()
    revision = lose(trial, world.source)
    trial.superuser.set_acls(parent_of(world.source), acl(world.znodes[world.other]))
    trial.begin()
    revert(trial, revision)


@CALLS.add("revert a value after the znode got another ACL", "znoded revert")
def revert_past_another_acl(trial):
    world, revision = trial.world, trial.server.tree.zxid
    trial.restores()
    trial.superuser.set(world.source, b"changed")
    trial.superuser.set_acls(world.source, acl(world.znodes[world.other]))
    trial.begin()
    revert(trial, revision)


def undo(trial, change):
    """Judge the last undo that `change(trial)` prints. If that is refused, judge the refusal."""
    trial.restores(is_undo=True)
    past = trial.source
    try:
        printed = commands(change(trial).err)
    except Refused:
        trial.begin()  # `rm` deletes what it may, and the other commands' refusals have their own rows
        raise
    trial.source = past
    trial.begin()
    trial.command(*printed[-1], *["--yes"] * (printed[-1][0] == "revert"))


def undo_from_a_file(trial, change):
    """Without an admin listener there is no history, so the undo is an `apply` of a temporary file."""
    trial.server.has_admin = False
    undo(trial, change)


@CALLS.add("undo rm -r", "znoded revert", is_restore=True)
def undo_a_removal(trial):
    undo(trial, lambda _: trial.command("rm", "-r", trial.world.source))


for name, change in {
    "mv": lambda trial: copy(trial, "mv", to="new"),
    "cp -r --overwrite": lambda trial: copy(trial, "cp", "-r", "--overwrite", to="other"),
    "apply --prune": lambda trial: apply_files(trial, "--prune", to="other"),
}.items():
    CALLS.add(f"undo {name}", "znoded revert")(partial(undo, change=change))
    CALLS.add(f"undo {name} from a file", "znoded apply")(partial(undo_from_a_file, change=change))

# ---- tenants


def policy(trial):
    """Return the path of the policy of the world's tenant. If the world has no tenant, make one without roles."""
    path = f"{POLICIES}/{trial.world.tenant}"
    if not trial.superuser.exists(path):
        trial.superuser.create(path, b"{}")
        trial.begin()
    return path


MOVE_STEPS = "status survey piece drain freeze release receive load activate purge"
MOVE_ROUTES = [f"POST /tenant-move/{each}" for each in MOVE_STEPS.split()]
for_tenants = partial(CALLS.add, needs_superuser=True)


@for_tenants("tenant set of a new tenant", "znoded tenant set", can_be_refused=False)
def new_tenant(trial):
    trial.command("tenant", "set", "new")


@for_tenants("tenant set of a limit", "znoded tenant set", can_be_refused=False)
def limit_a_tenant(trial):
    trial.command("tenant", "set", trial.world.tenant, "--max-znodes", 100)


@for_tenants("tenant set of a limit by --file", "znoded tenant set")
def replace_a_policy(trial):
    trial.command("tenant", "set", trial.world.tenant, "--file", "-", stdin=json.dumps({"max_znodes": 100}).encode())


@for_tenants("tenant remove", "znoded tenant remove")
def remove_a_tenant(trial):
    trial.command("tenant", "remove", policy(trial).rpartition("/")[2])


@for_tenants("rm of a policy", "znoded rm", must_succeed=False)
def remove_a_policy(trial):
    trial.command("rm", policy(trial))


@for_tenants("rm -r of all policies", "znoded rm", must_succeed=False)
def remove_all_policies(trial):
    trial.command("rm", "-r", POLICIES)


@for_tenants("find --delete of a policy", "znoded find", must_succeed=False)
def find_a_policy(trial):
    trial.command("find", policy(trial), "--delete")


for command in "cp", "mv":

    @for_tenants(f"{command} of a policy", f"znoded {command}", must_succeed=False)
    def copy_a_policy(trial, command=command):
        trial.copies(path := policy(trial), trial.world.new)
        trial.command(command, path, trial.world.new)


@for_tenants("load --overwrite of a policy", "znoded load", must_succeed=False)
def overwrite_a_policy(trial):
    trial.command("load", "--overwrite", policy(trial), stdin=scene.dump({"/": "{}"}))


@for_tenants("tenant move", "znoded tenant move", *MOVE_ROUTES, can_be_refused=False)
def move_a_tenant(trial):
    """Move the tenant here from a second server, which has the same world."""

    def handlers(server, *others):
        replica = server.front_end.backend
        moves = Moves(reads_of(server.front_end), server.moves, replica.propose, lambda: replica.cluster_id)
        return [*front_end_handlers(server, *others), moves]

    trial.patch.setattr("tests.cli.in_memory.front_end_handlers", handlers)
    path, name, away = policy(trial), trial.world.tenant, trial.network.start()
    with connected(away.address, auth_data=[("digest", SUPER)]) as client:
        plant(client, trial.world)
        if not client.exists(path):
            client.create(path, b"{}")
    trial.restores()
    trial.superuser.delete(path)
    lose(trial, f"/{name}")
    login = f"digest:{SUPER}"
    sides = "--from", away.admin_url, "--from-auth", login, "--to", trial.server.admin_url, "--to-auth", login
    if (done := Znoded()("tenant", "move", name, *sides)).status:
        raise Refused(done.err)
