"""Runs random commands on random trees, beside another writer, and compares the server with a dictionary.

A test class inherits `RandomCommands` and supplies `hosts`. The commands log in as ann, and the other writer as bob.
"""

import json
import posixpath
import shlex
from contextlib import ExitStack
from random import Random
from typing import NamedTuple

import pytest
from kazoo.security import make_digest_acl_credential

from tests.cli.running import Znoded, connected
from tests.cli.scene import multi
from tests.cli.subtree.undo_commands import dump_of, last_undo
from tests.cli.znodes.subtree_commands import meanwhile
from tests.cli.znodes.tree_commands import ANN, Chrooted
from znoded.cli.connection.zk_client import Connection
from znoded.cli.subtree.access_rights import stored_acl
from znoded.cli.subtree.acl_text import entry_text, parse_entries
from znoded.cli.subtree.tree_reader import PastTree
from znoded.cli.subtree.writer import Writer
from znoded.jute.ops import CreateFlags, Op
from znoded.jute.records import CreateRequest, CreateTtlRequest

BOTH = tuple(f"digest:{make_digest_acl_credential(name, 'pw')}:cdrwa" for name in ("ann", "bob"))
OPEN, WITHOUT_ANN = ("world:anyone:cdrwa",), BOTH[1:]
ACLS = [OPEN, BOTH, (*BOTH, "world:anyone:r"), (*BOTH, "world:anyone:cr")]
CONTAINER, TTL_MS = 0, 10**8
#: The other writer acts just before these, when a command has read the tree and has not yet written.
FIRST_WRITES = [
    (Writer, "run"),
]


class Node(NamedTuple):
    value: bytes
    acl: tuple
    kind: int | None = None
    is_ephemeral: bool = False


def below(tree, top):
    return {path: node for path, node in tree.items() if f"{path}/".startswith(f"{top}/")}


def without(tree, paths):
    return {path: node for path, node in tree.items() if path not in paths}


def differing(first, second):
    return {path for path in first | second if first.get(path) != second.get(path)}


def pruned(tree, paths):
    """The tree without those of the paths that have nothing else below them."""
    return without(tree, [path for path in paths if below(tree, path).keys() <= set(paths)])


def written(tree, nodes, default_acl=None):
    """The tree with the nodes and their parents; None if that would change an ephemeral or give it a child.

    A node without an ACL keeps the present one. If it is new, it gets `default_acl` or else that of its parent.
    """
    for path, node in sorted(nodes.items()):
        if (parent := posixpath.dirname(path)) not in tree:
            tree = written(tree, {parent: Node(b"", ())}, default_acl)
        if tree is None or tree[parent].is_ephemeral or tree.get(path, node).is_ephemeral:
            return None
        old = tree.get(path, node._replace(acl=default_acl or tree[parent].acl))
        tree = tree | {path: old._replace(value=node.value, acl=node.acl or old.acl)}
    return tree


class Run:
    """One seed. Each `plan_` method returns a command, its input, and the tree after it or None for a refusal."""

    def __init__(self, seed, hosts, client):
        self.random, self.client, self.znoded = Random(seed), client, Znoded(hosts)
        self.connection = Connection(hosts, auth="digest:bob:pw")
        self.connection.query_cluster_id()
        self.history = self.connection.admin_if_found() if self.connection.is_znoded else None
        self.tree, self.states = {"/": Node(b"", OPEN)}, []

    def read(self, path="/"):
        (value, stat), entries = self.client.get(path), self.client.get_acls(path)[0]
        kind = next(PastTree(self.connection, self.history, None).read([path])).kind if self.history else None
        tree = {path: Node(value or b"", tuple(sorted(map(entry_text, entries))), kind, bool(stat.ephemeralOwner))}
        for name in self.client.get_children(path):
            tree |= self.read(posixpath.join(path, name))
        return tree

    def value(self):
        return self.random.choice([b"", b"%d" % self.random.getrandbits(30)])

    def path(self):
        return "".join(f"/{self.random.choice(['a', 'b', 'a-b'])}" for _ in range(self.random.randint(1, 3)))

    def existing(self):
        return self.random.choice(sorted(self.tree.keys() - {"/"}))

    def create(self, path, value):
        kind = self.random.choice([None, None, None, None, CONTAINER, CONTAINER, TTL_MS, "ephemeral"])
        entries = self.random.choice(ACLS)
        fields = (self.client.chroot + path).encode(), value, stored_acl(parse_entries(entries))
        operation = {
            None: (Op.CREATE, CreateRequest(*fields, CreateFlags.PERSISTENT)),
            "ephemeral": (Op.CREATE, CreateRequest(*fields, CreateFlags.EPHEMERAL)),
            CONTAINER: (Op.CREATE_CONTAINER, CreateRequest(*fields, CreateFlags.CONTAINER)),
            TTL_MS: (Op.CREATE_TTL, CreateTtlRequest(*fields, CreateFlags.PERSISTENT_WITH_TTL, TTL_MS)),
        }[kind]
        if multi(self.client, (operation,)):
            is_ephemeral = kind == "ephemeral"
            self.tree = self.tree | {
                path: Node(value, entries, kind if self.history and not is_ephemeral else None, is_ephemeral)
            }

    def other_writer(self, is_free):
        """Create, change or delete a few of the znodes that are free to it."""
        for _ in range(4):
            path, value = self.random.choice([*sorted(self.tree), self.path()]), b"bob %d" % self.random.getrandbits(30)
            path = self.random.choice([path, posixpath.join(path, "job")])
            if path == "/" or not is_free(path):
                continue
            if path not in self.tree:
                self.create(path, value)
            elif len(below(self.tree, path)) == 1 and self.random.random() < 0.5:
                self.client.delete(path)
                self.tree = without(self.tree, [path])
            else:
                self.client.set(path, value)
                self.tree = self.tree | {path: self.tree[path]._replace(value=value)}

    def plan_cp(self, name="cp"):
        source, target, overwrite = self.existing(), self.path(), self.random.random() < 0.7
        words = [name, source, target, *["--overwrite"] * overwrite, *["-r"] * (name == "cp")]
        originals = below(self.tree, source)
        copies = {target + path[len(source) :]: node for path, node in originals.items() if not node.is_ephemeral}
        if (
            posixpath.commonpath([source, target]) in (source, target)
            or not copies
            or (target in self.tree and not overwrite)
        ):
            return words, b"", None
        after = written(self.tree, copies)
        if name == "mv" and after:
            sets_acl = any(after[path].acl != node.acl for path, node in self.tree.items())
            after = None if sets_acl or len(copies) < len(originals) else without(after, originals)
        return words, b"", after

    def plan_mv(self):
        return self.plan_cp("mv")

    def source(self, default_acl=None):
        while True:
            root = self.random.choice([self.existing(), self.path()])
            nodes = {path: Node(self.value(), self.random.choice([(), (), *ACLS])) for path in ("", self.path(), "/a")}
            if after := written(self.tree, {root + path: node for path, node in nodes.items()}, default_acl):
                break
        znodes = (
            {"path": path or "/", "value": node.value.decode(), **({"acl": node.acl} if node.acl else {})}
            for path, node in nodes.items()
        )
        return root, [root + path for path in nodes], dump_of(*znodes), after

    def plan_apply(self):
        root, paths, dump, after = self.source()
        options = self.random.choice([[], ["--prune"], ["--prune", "--exclude", "job"]])
        extra = [
            path for path, node in below(after, root).items() if options and path not in paths and not node.is_ephemeral
        ]
        extra = [path for path in extra if not ("job" in options and "/job" in path[len(root) :])]
        return ["apply", root, "-", *options], dump, pruned(after, extra)

    def plan_load(self):
        root, _, dump, after = self.source(OPEN)
        return ["load", root, "--overwrite"], dump, after

    def plan_rm(self):
        return ["rm", root := self.existing(), "-r"], b"", without(self.tree, below(self.tree, root))

    def plan_find(self):
        empty = [path for path, node in self.tree.items() if not (node.value or node.is_ephemeral or path == "/")]
        leaves = [path for path in empty if len(below(self.tree, path)) == 1]
        return ["find", "/", "--empty", "--delete"], b"", without(self.tree, leaves)

    def plan_acl(self):
        root, entries = self.existing(), self.random.choice(ACLS)
        changed = {path: node._replace(acl=entries) for path, node in below(self.tree, root).items()}
        return ["acl", root, "-r", *entries], b"", self.tree | changed

    def plan_revert(self):
        (revision, then), root = self.random.choice(self.states), self.existing()
        old = {path: node for path, node in below(then, root).items() if not node.is_ephemeral}
        for path, node in self.tree.items():
            old = without(old, below(old, path)) if node.is_ephemeral else old
        extra = [path for path, node in below(self.tree, root).items() if path not in old and not node.is_ephemeral]
        return ["revert", root, "--to", revision, "--yes"], b"", pruned(written(self.tree, old), extra)

    def step(self, name):
        while len(self.tree) < 8:
            self.create(
                self.random.choice([self.path(), f"/top-{len(self.tree)}"][: 1 + (self.random.random() < 0.05)]),
                self.value(),
            )
        self.client.sync("/")
        self.states.append((self.client.last_zxid, self.tree))
        words, dump, after = getattr(self, f"plan_{name}")()
        print(*words, dump, self.tree)
        before, own = self.tree, differing(self.tree, after or self.tree)
        if name in ("cp", "mv", "revert") or "--prune" in words:
            self.check_denied(words, dump)
        dry = None if name in ("find", "acl") else self.znoded(*words, "--json", "-n", *ANN, stdin=dump)
        busy = {*own, *(each for each in words[1:3] if each.startswith("/") and each != "/")}
        with ExitStack() as hooks:
            for owner, method in FIRST_WRITES:
                hooks.enter_context(
                    meanwhile(owner, method, lambda: self.other_writer(lambda path: is_apart(path, busy)))
                )
            done = self.znoded(*words, "--json", *ANN, stdin=dump)
        assert done.status == (dry or done).status == (after is None), (dry, done)
        self.tree = without(self.tree, own) | {path: after[path] for path in own if path in after}
        assert self.read() == self.tree
        if dry and after:
            assert set(json.loads(dry.out)["would_delete"]) == own if name == "rm" else plan_of(dry) == plan_of(done)
        is_promised = name in ("apply", "mv", "revert") or (name in ("rm", "find") and self.history)
        if (own and is_promised) or "  znoded " in done.err:
            self.check_undo(last_undo(done), words, before, own)

    def check_denied(self, words, dump):
        """With an unreadable znode in its subtree, a command refuses, and changes nothing."""
        if paths := sorted(path for path in below(self.tree, words[1]) if "job" not in path):
            path = self.random.choice(paths)
            self.client.set_acls(path, parse_entries(WITHOUT_ANN))
            assert self.znoded(*words, *ANN, stdin=dump).status == 1
            self.client.set_acls(path, parse_entries(self.tree[path].acl))

    def check_undo(self, command, words, before, own):
        after, needed = self.tree, {path: None for path in own if path not in self.tree}
        self.other_writer(lambda path: not below(needed, path))
        theirs = differing(after, self.tree)
        old = {path: before[path] for path in own - theirs if path in before and not before[path].is_ephemeral}
        if words[0] == "mv":
            old = without(
                old, [path for path in below(old, words[1]) if words[2] + path[len(words[1]) :] not in self.tree]
            )
        self.tree = pruned(self.tree | old, own - theirs - before.keys())
        self.znoded.ok(*shlex.split(command)[1:], *ANN, stdin=b"y\n")
        assert self.read() == self.tree


def is_apart(path, others):
    return all(posixpath.commonpath([path, each]) not in (path, each) for each in others)


def plan_of(done):
    return without(json.loads(done.out), ("dry_run", "undo", "time_ms"))


class RandomCommands(Chrooted):
    @pytest.fixture
    def run_seed(self, chrooted):
        def run_seed(seed):
            with connected(chrooted, auth_data=[("digest", "bob:pw")]) as client:
                run = Run(seed, chrooted, client)
                names = ["cp", "mv", "mv", "apply", "apply", "load", "acl"]
                names += ["rm", "find"] * bool(run.history or not run.connection.is_znoded) + ["revert"] * bool(
                    run.history
                )
                for name in run.random.sample(names, len(names)):
                    run.step(name)

        return run_seed

    def test_random_commands(self, run_seed):
        run_seed(0)

    @pytest.mark.parametrize("seed", range(1, 25))
    def test_more_random_commands(self, run_seed, seed):
        run_seed(seed)
