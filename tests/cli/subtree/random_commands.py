"""Runs random commands on random trees, beside another writer, and compares the server with a dictionary.

A test class inherits `RandomCommands` and supplies `hosts`, and `frame_bytes` if the server has a low limit. Values
then fill a plain create up to that limit. The commands log in as ann, and the other writer as bob. The dictionary has
the test's whole tree, while a command may have any ancestor of its paths as its chroot, also a missing one.
"""

import json
import posixpath
import subprocess
from contextlib import contextmanager, suppress
from random import Random
from typing import NamedTuple
from unittest.mock import patch

import pytest
from kazoo.client import KazooClient
from kazoo.exceptions import NoChildrenForEphemeralsError, NodeExistsError, NoNodeError
from kazoo.security import make_digest_acl_credential

from tests.cli.names import NAMES
from tests.cli.running import Znoded, connected, ops_of
from tests.cli.subtree.undo_commands import dump_of, last_undo
from tests.cli.znodes.tree_commands import ANN, Chrooted
from znoded.cli.connection.zk_client import Connection
from znoded.cli.subtree.access_rights import stored_acl
from znoded.cli.subtree.acl_text import entry_text, parse_entries
from znoded.cli.subtree.past_tree import PastTree
from znoded.cli.subtree.tree_reader import LiveTree
from znoded.jute.ops import CreateFlags, Op
from znoded.jute.records import CreateRequest, CreateTtlRequest
from znoded.recipes.connection import send_request

BOTH = tuple(f"digest:{make_digest_acl_credential(name, 'pw')}:cdrwa" for name in ("ann", "bob"))
OPEN, WITHOUT_ANN = ("world:anyone:cdrwa",), BOTH[1:]
#: From the narrowest to the widest.
ACLS = [BOTH, (*BOTH, "world:anyone:r"), (*BOTH, "world:anyone:cr"), OPEN]
CONTAINER, TTL_MS = 0, 10**8
WRITES = {Op.CREATE, Op.CREATE2, Op.CREATE_CONTAINER, Op.CREATE_TTL, Op.DELETE, Op.SET_DATA, Op.SET_ACL, Op.MULTI}
#: The other writer acts before so many of a command's writes.
INTERLEAVED_WRITES = 3
#: The seed of the quick test. It reaches an undo after another writer has changed a value.
QUICK_SEED = 13
HEADER_BYTES = 8
#: More than any operation adds to a multi, besides its path, value and ACL.
OPERATION_BYTES = 64


class Node(NamedTuple):
    value: bytes
    acl: tuple
    kind: int | None = None
    is_ephemeral: bool = False


class Case(NamedTuple):
    """A command, and the tree after it or None for a refusal. Its `paths` follow its first word."""

    words: list
    paths: list
    after: dict | None
    stdin: bytes = b""
    #: Whether it may also refuse, because it has to fit into one request.
    may_be_too_large: bool = False
    #: The znodes whose kinds it has to keep. It refuses if one exists as another kind.
    sources: dict | None = None


def below(tree, top):
    return {path: node for path, node in tree.items() if f"{path}/".startswith(f"{top.rstrip('/')}/")}


def without(tree, paths):
    return {path: node for path, node in tree.items() if path not in paths}


def differing(first, second):
    return {path for path in first | second if first.get(path) != second.get(path)}


def pruned(tree, paths):
    """The tree without those of the paths that have nothing else below them."""
    return without(tree, [path for path in paths if below(tree, path).keys() <= set(paths)])


def written(tree, nodes):
    """The tree with the nodes and their parents; None if that would change an ephemeral or give it a child.

    A node without an ACL keeps the present one. If it is new, it gets that of its parent.
    """
    for path, node in sorted(nodes.items()):
        if (parent := posixpath.dirname(path)) not in tree:
            tree = written(tree, {parent: Node(b"", ())})
        if tree is None or tree[parent].is_ephemeral or tree.get(path, node).is_ephemeral:
            return None
        old = tree.get(path, node._replace(acl=tree[parent].acl))
        tree = tree | {path: old._replace(value=node.value, acl=node.acl or old.acl)}
    return tree


def create_request(path, node):
    fields = path.encode(), node.value, stored_acl(parse_entries(node.acl))
    if node.kind == TTL_MS:
        return Op.CREATE_TTL, CreateTtlRequest(*fields, CreateFlags.PERSISTENT_WITH_TTL, TTL_MS).encode()
    if node.kind == CONTAINER:
        return Op.CREATE_CONTAINER, CreateRequest(*fields, CreateFlags.CONTAINER).encode()
    flags = CreateFlags.EPHEMERAL if node.is_ephemeral else CreateFlags.PERSISTENT
    return Op.CREATE, CreateRequest(*fields, flags).encode()


def arguments_of(command):
    """Return the arguments that a shell makes of a printed command."""
    script = f"""znoded() {{ printf '%s\\0' "$@"; }}; {command}"""
    return subprocess.check_output(["sh"], input=script.encode()).decode().split("\0")[:-1]


class Run:
    """One seed. Each `plan_` method returns a Case."""

    def __init__(self, seed, hosts, client, frame_bytes):
        self.random, self.hosts, self.client, self.frame_bytes = Random(seed), hosts, client, frame_bytes
        first, second = self.random.sample(NAMES, 2)
        self.names = [first, f"{first}-b", second + "n" * self.random.choice([0, (frame_bytes or 0) // 16])]
        self.connection = Connection(hosts, auth="digest:bob:pw")
        self.connection.query_cluster_id()
        self.history = self.connection.admin_if_found() if self.connection.is_znoded else None
        self.tree, self.states, self.deleted_by_other = {"/": Node(b"", OPEN)}, [], []

    def read(self, path="/"):
        (value, stat), entries = self.client.get(path), self.client.get_acls(path)[0]
        reader = (
            PastTree(self.connection, self.history, None) if self.history else LiveTree(self.connection, self.client)
        )
        kind = next(reader.read([path], full=True)).kind
        tree = {path: Node(value or b"", tuple(sorted(map(entry_text, entries))), kind, bool(stat.ephemeralOwner))}
        for name in self.client.get_children(path):
            tree |= self.read(posixpath.join(path, name))
        return tree

    def room(self, path, node):
        """Return by how many bytes a plain create of this znode stays below the server's limit."""
        return (self.frame_bytes or 0xFFFFF) - HEADER_BYTES - len(create_request(self.client.chroot + path, node)[1])

    def value(self, path, node, may_be_empty=True):
        """Return a new value that fits a plain create of this znode."""
        text, room = b"%d" % self.random.getrandbits(30), max(self.room(path, node._replace(value=b"")), 0)
        large = [room, room, room - self.random.randrange(OPERATION_BYTES), room // 2] if self.frame_bytes else []
        if may_be_empty and self.random.random() < 0.4:
            return b""
        return text.ljust(self.random.choice([0, 0, 0, *large]), b".")

    def path(self):
        return "".join(f"/{self.random.choice(self.names)}" for _ in range(self.random.randint(1, 3)))

    def existing(self):
        return self.random.choice(sorted(self.tree.keys() - {"/"}))

    def create(self, path, may_be_empty=True):
        kind = self.random.choice([None, None, None, None, CONTAINER, CONTAINER, TTL_MS, "ephemeral"])
        node = Node(b"", self.random.choice(ACLS), None if kind == "ephemeral" else kind, kind == "ephemeral")
        node = node._replace(value=self.value(path, node, may_be_empty))
        if self.room(path, node) >= 0:
            with suppress(NodeExistsError, NoNodeError, NoChildrenForEphemeralsError):
                request = create_request(self.client.chroot + path, node)
                self.connection.result(send_request(self.client, *request, lambda _data, _at: None))
                self.tree = self.tree | {path: node if self.connection.is_znoded else node._replace(kind=None)}

    def other_writer(self, is_free, favoured=()):
        """Create, change or delete a few of the znodes that are free to it, often `favoured` ones."""
        for _ in range(4):
            path = self.random.choice([*sorted(self.tree), self.path(), *sorted(favoured) * 6])
            path = self.random.choice([path, posixpath.join(path, "job")])
            if path == "/" or not is_free(path):
                continue
            if path not in self.tree:
                self.create(path, may_be_empty=False)
            elif len(below(self.tree, path)) == 1 and self.random.random() < 0.5:
                self.client.delete(path)
                self.deleted_by_other.append(path)
                self.tree = without(self.tree, [path])
            else:
                self.client.set(path, value := self.value(path, self.tree[path], may_be_empty=False))
                self.tree = self.tree | {path: self.tree[path]._replace(value=value)}

    @contextmanager
    def other_writer_meanwhile(self, is_free):
        """Let the other writer act before the first writes of the command in the block. Yield a list of their ops."""
        send, writes = KazooClient._call, []

        def send_second(client, request, result):
            for op in ops_of(request):
                if client is not self.client and op in WRITES and len(writes) < INTERLEAVED_WRITES:
                    writes.append(op)
                    self.other_writer(is_free)
            return send(client, request, result)

        with patch.object(KazooClient, "_call", send_second):
            yield writes

    def listed(self, root):
        """Return the paths in a subtree, as `find`, `tree` or `ls` print them into a pipe."""

        def lines(*words):
            return Znoded(self.hosts).ok(*words, *ANN).split("\n")[:-1]

        def by_ls(path):
            return [path, *(each for name in lines("ls", path) for each in by_ls(posixpath.join(path, name)))]

        name = self.random.choice(["find", "tree", "ls"])
        paths = by_ls(root) if name == "ls" else lines(name, root)
        assert sorted(paths) == sorted(below(self.tree, root))
        return paths

    def plan_cp(self, name="cp"):
        source, target, overwrite = self.existing(), self.path(), self.random.random() < 0.7
        case = Case(
            [name, *["--overwrite"] * overwrite, *["-r"] * (name == "cp"), "--widen-acls"], [source, target], None
        )
        originals = below(self.tree, source)
        copies = {target + path[len(source) :]: node for path, node in originals.items() if not node.is_ephemeral}
        if (
            posixpath.commonpath([source, target]) in (source, target)
            or not copies
            or (target in self.tree and not overwrite)
            or not (after := written(self.tree, copies))
            or any(self.room(path, node) < 0 for path, node in without(after, self.tree).items())
        ):
            return case
        case = case._replace(sources=copies)
        if name == "cp":
            return case._replace(after=after)
        if len(copies) < len(originals) or any(after[path].acl != node.acl for path, node in self.tree.items()):
            return case
        paths = [*originals, *copies, *without(after, [*self.tree, *copies])]
        for path, copy in zip(originals, copies, strict=True):  # a counter takes a step for each deleted child
            stat = self.client.exists(path)
            paths += [copy] * (stat.cversion - stat.numChildren)
        sizes = (len(create_request(self.client.chroot + path, after[path])[1]) + OPERATION_BYTES for path in paths)
        is_large = bool(self.frame_bytes) and 2 * sum(sizes) > self.frame_bytes  # with a margin for version checks
        return case._replace(after=without(after, originals), may_be_too_large=is_large)

    def plan_mv(self):
        return self.plan_cp("mv")

    def source(self):
        while True:
            root, paths = self.random.choice([self.existing(), self.path()]), ("", self.path(), f"/{self.names[0]}")
            acls = {path: self.random.choice([(), (), *ACLS]) for path in paths}
            if after := written(self.tree, {root + path: Node(b"", acl) for path, acl in acls.items()}):
                break
        znodes = []
        for path, acl in acls.items():
            value = self.value(root + path, after[root + path])
            after = after | {root + path: after[root + path]._replace(value=value)}
            znodes.append({"path": path or "/", "value": value.decode(), **({"acl": acl} if acl else {})})
        return root, [root + path for path in acls], dump_of(*znodes), after

    def plan_apply(self):
        root, paths, dump, after = self.source()
        options = self.random.choice([[], ["--prune"], ["--prune", "--exclude", "job"]])
        extra = [
            path for path, node in below(after, root).items() if options and path not in paths and not node.is_ephemeral
        ]
        extra = [path for path in extra if not ("job" in options and "/job" in path[len(root) :])]
        return Case(["apply", "-", "--widen-acls", *options], [root], pruned(after, extra), dump)

    def plan_load(self):
        root, _, dump, after = self.source()
        return Case(["load", "--overwrite", "--widen-acls"], [root], after, dump)

    def plan_create(self, words=("create", "-", "--parents")):
        path = self.random.choice([self.existing(), self.path(), self.existing() + self.path()])
        after = self.tree if path in self.tree else written(self.tree, {path: Node(b"", ())})
        if after is None or (path in self.tree and words[0] == "create"):
            return Case([*words], [path], None)
        value = self.value(path, after[path])
        return Case([*words], [path], after | {path: after[path]._replace(value=value)}, value)

    def plan_set(self):
        return self.plan_create(("set", "-", "--create"))

    def plan_rm(self):
        return Case(["rm", "-r"], [root := self.existing()], without(self.tree, below(self.tree, root)))

    def plan_rm_several(self):
        """Delete any paths with -r, or else a whole subtree, children first. One more path may be missing."""
        flags = self.random.choice([[], ["-f"], ["-r"], ["-r", "-f"]])
        paths = self.random.sample(self.listed("/")[1:], 3) if "-r" in flags else self.listed(self.existing())[::-1]
        after = without(self.tree, [each for path in paths for each in below(self.tree, path)])
        if len(paths) == 1 or self.random.random() < 0.4:
            paths.insert(self.random.randint(0, len(paths)), f"{self.path()}/missing")
            after = after if "-f" in flags else None
        return Case(["rm", *flags], paths, after)

    def plan_find(self):
        root = self.random.choice(["/", "/", self.existing()])
        empty = [path for path, node in below(self.tree, root).items() if not (node.value or node.is_ephemeral)]
        leaves = [path for path in empty if len(below(self.tree, path)) == 1]
        return Case(["find", "--empty", "--delete"], [root], without(self.tree, leaves))

    def plan_acl(self):
        root, entries = self.existing(), self.random.choice(ACLS)
        changed = {path: node._replace(acl=entries) for path, node in below(self.tree, root).items()}
        return Case(["acl", "-r", *entries], [root], self.tree | changed)

    def plan_revert(self):
        (revision, then), root = self.random.choice(self.states), self.existing()
        old = {path: node for path, node in below(then, root).items() if not node.is_ephemeral}
        for path, node in self.tree.items():
            old = without(old, below(old, path)) if node.is_ephemeral else old
        extra = [path for path, node in below(self.tree, root).items() if path not in old and not node.is_ephemeral]
        words = ["revert", "--to", revision, "--yes", "--widen-acls"]
        return Case(words, [root], pruned(written(self.tree, old), extra), sources=old)

    def draw(self, name):
        """Return a case after which every znode still fits a plain create, and a chroot for it."""
        while True:
            case = getattr(self, f"plan_{name}")()
            if case.after is None and self.random.random() < 0.6:  # most random moves are refused
                continue
            if all(self.room(path, node) >= 0 for path, node in (case.after or {}).items()):
                break
        levels = posixpath.commonpath(case.paths).rstrip("/").split("/")
        if case.words[0] in ("rm", "find", "cp", "mv", "revert") and "/".join(levels) in case.paths:
            levels.pop()  # these never delete the chroot itself
        chroot = "/".join(levels[: self.random.choice([1, len(levels), self.random.randint(1, len(levels))])])
        is_refused = name == "apply" and chroot and chroot not in self.tree
        changes_kind = any(self.tree.get(path, node).kind != node.kind for path, node in (case.sources or {}).items())
        return case._replace(after=None) if is_refused or changes_kind else case, chroot

    def step(self, name):
        while len(self.tree) < 8:
            self.create(self.path() if self.random.random() < 0.975 else f"/top-{len(self.tree)}")
        self.client.sync("/")
        self.states.append((self.client.last_zxid, self.tree))
        case, chroot = self.draw(name)
        words = [case.words[0], *(path.removeprefix(chroot) or "/" for path in case.paths), *case.words[1:]]
        name, znoded = words[0], Znoded(self.hosts + chroot)
        sizes = {path: node._replace(value=len(node.value)) for path, node in self.tree.items()}
        print(ascii([chroot, words, case.stdin.replace(b"..", b""), sizes]))

        def run(*flags):
            return znoded(*words, *flags, *ANN, stdin=case.stdin)

        if name in ("cp", "mv", "revert") or "--prune" in words:
            self.check_denied(case.paths[0], run)
        dry = None if name in ("find", "acl", "create", "set") else run("--json", "-n")
        after = None if case.may_be_too_large and "too large" in dry.err else case.after
        before, own = self.tree, differing(self.tree, after or self.tree)
        busy = {*own, *case.paths} - {"/"}
        with self.other_writer_meanwhile(lambda path: is_apart(path, busy)) as interleaved:
            done = run("--json")
        assert done.status == (dry or done).status == (after is None), (dry and dry.err, done.err)
        assert interleaved or not own
        self.tree = without(self.tree, own) | {path: after[path] for path in own if path in after}
        self.check_tree()
        if dry and after and name == "rm":
            assert sorted(chroot + path for path in json.loads(dry.out)["would_delete"]) == sorted(own)
            assert json.loads(done.out)["deleted"] == len(own)
        elif dry and after:
            assert plan_of(dry) == plan_of(done)
        is_promised = name in ("apply", "mv", "revert") or (name in ("rm", "find") and self.history)
        is_lasting = any(path not in before or not before[path].is_ephemeral for path in own)
        if (is_lasting and is_promised) or "  znoded " in done.err:
            assert done.err.count("\n  znoded ") == 1, done.err
            self.check_undo(znoded, last_undo(done), case, before, own)

    def check_tree(self):
        found = self.read()
        wrong = {path: (found.get(path), self.tree.get(path)) for path in differing(found, self.tree)}
        assert not wrong, wrong

    def check_denied(self, root, run):
        """With an unreadable znode in its subtree, a command refuses, and changes nothing."""
        if paths := sorted(path for path in below(self.tree, root) if "job" not in path):
            path = self.random.choice(paths)
            self.client.set_acls(path, parse_entries(WITHOUT_ANN))
            assert run().status == 1
            self.client.set_acls(path, parse_entries(self.tree[path].acl))

    def check_undo(self, znoded, command, case, before, own):
        after, needed = self.tree, {path: None for path in own if path not in self.tree}
        self.deleted_by_other.clear()
        self.other_writer(lambda path: not below(needed, path), own & after.keys())
        done = znoded(*arguments_of(command), *ANN, stdin=b"y\n")
        if "may be another cluster" in done.err:  # without an id, a znode that the command saw stands for the cluster
            assert (done.status, self.connection.is_znoded) == (1, False)
            assert any(below(dict.fromkeys(own), path) for path in self.deleted_by_other)
            self.check_tree()
            return
        assert done.status == 0, done.err
        theirs = differing(after, self.tree)
        old = {path: before[path] for path in own - theirs if path in before and not before[path].is_ephemeral}
        if case.words[0] == "mv":
            source, target = case.paths
            for path, node in below(old, source).items():
                if copy := self.tree.get(target + path[len(source) :]):
                    old[path] = node._replace(acl=min(node.acl, copy.acl, key=ACLS.index))
                else:
                    del old[path]
        self.tree = pruned(self.tree | old, own - theirs - before.keys())
        self.check_tree()


def is_apart(path, others):
    return all(posixpath.commonpath([path, each]) not in (path, each) for each in others)


def plan_of(done):
    return without(json.loads(done.out), ("dry_run", "undo", "time_ms"))


class RandomCommands(Chrooted):
    @pytest.fixture
    def frame_bytes(self):
        return None

    @pytest.fixture
    def run_seed(self, chrooted, frame_bytes):
        def run_seed(seed):
            with connected(chrooted, auth_data=[("digest", "bob:pw")]) as client:
                run = Run(seed, chrooted, client, frame_bytes)
                names = ["cp", "mv", "mv", "apply", "apply", "load", "acl", "create", "set"]
                names += ["rm", "rm_several", "find"] * bool(run.history or not run.connection.is_znoded)
                names += ["revert"] * bool(run.history)
                for name in run.random.sample(names, len(names)):
                    run.step(name)

        return run_seed

    def test_random_commands(self, run_seed):
        run_seed(QUICK_SEED)

    @pytest.mark.parametrize("seed", [seed for seed in range(25) if seed != QUICK_SEED])
    def test_more_random_commands(self, run_seed, seed):
        run_seed(seed)
