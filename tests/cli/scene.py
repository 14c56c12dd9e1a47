"""A chroot on an in-memory server with the command and another client, and readers of the values in a message."""

import json
import re
import shlex
from typing import NamedTuple

from kazoo.security import make_digest_acl_credential

from tests.cli.running import Znoded
from znoded.cli.subtree.access_rights import stored_acl
from znoded.cli.subtree.acl_text import entry_text, parse_entries
from znoded.jute.multi import MultiReply, MultiRequest
from znoded.jute.ops import CreateFlags, Op
from znoded.jute.primitives import Reader
from znoded.jute.records import CreateRequest, ErrorReply
from znoded.recipes.connection import send_request

CHROOT = "/chroot"
ANN, BOB = (("--auth", f"digest:{name}:pw") for name in ("ann", "bob"))
_IDS = {name: f"digest:{make_digest_acl_credential(name, 'pw')}" for name in ("ann", "bob", "eve")}
_IDS |= {"all": "world:anyone", "here": "ip:127.0.0.1", "auth": "auth:", "ann?": "digest:ann:x", "bob?": "digest:bob:x"}


def entries(text):
    """Expand a short ACL such as `ann all:r`. A bare name has every permission, and `ann?` has a hidden hash."""
    parts = (each.partition(":") for each in text.split())
    return [f"{_IDS[name]}:{letters if colon else 'cdrwa'}" for name, colon, letters in parts]


def acl(text):
    return parse_entries(entries(text))


def short(full_acl):
    """The reverse of `acl`."""
    text = " ".join(map(entry_text, full_acl))
    for name, full in _IDS.items():
        text = text.replace(f"{full}:", f"{name}:")
    return text.replace(":cdrwa", "")


def dump(znodes, **fields):
    """Return a dump. Each path has a value, or a value and a short ACL, or its JSON fields."""

    def fields_of(each):
        if isinstance(each, tuple):
            return {"value": each[0], "acl": entries(each[1])}
        return each if isinstance(each, dict) else {"value": each}

    listed = [{"path": path, **fields_of(each)} for path, each in znodes.items()]
    return json.dumps({"format": "znoded-dump", "version": 1, "root": "/", "znodes": listed, **fields}).encode()


def facts(text):
    """Return the paths and the numbers in each line. Printed commands and their headings are left out."""
    lines = [each for each in str(text).splitlines() if each and not (each.startswith("  znoded ") or each[-1] == ":")]
    fact = r"(?<![\w/:])/[\w./-]*|(?<![\w.:/-])\d+(?![\w.-]|:\w)"
    return [" ".join(re.findall(fact, line.partition(": znoded ")[0])) for line in lines]


def commands(text):
    """Return the arguments of each printed command."""
    return [shlex.split(line)[1:] for line in text.splitlines() if line.startswith("  znoded ")]


def multi(client, operations):
    """Send a multi, and return whether it succeeded. Unlike Kazoo's, it can create containers and TTL znodes."""
    body = MultiRequest(operations).encode()
    results = send_request(client, Op.MULTI, body, lambda data, at: MultiReply.decode(Reader(data, at)).results).get()
    return not any(isinstance(each, ErrorReply) for _, each in results)


class Outcome(NamedTuple):
    status: int
    #: Decoded; None if nothing was printed.
    out: object
    #: The `facts` on standard error.
    err: list


class Scene:
    """`client` is the superuser's."""

    def __init__(self, server, client):
        self.server, self.client, self.clock = server, client, server.network.clock
        client.chroot = client.create(CHROOT)
        self.hosts = server.address + CHROOT
        self.znoded = Znoded(self.hosts)

    @property
    def revision(self):
        return self.server.tree.zxid

    def run(self, *arguments, **options):
        """Run a command with `--json`. `printed` then has the commands that it has printed."""
        done = self.znoded(*arguments, "--json", **options)
        self.printed = commands(done.err)
        return Outcome(done.status, json.loads(done.out or "null"), facts(done.err))

    def refusal(self, *arguments, **options):
        """Return the facts of a command that must fail and change nothing."""
        was, outcome = self.state(), self.run(*arguments, **options)
        assert (outcome.status, self.state()) == (1, was), outcome
        return outcome.err

    def undo(self, *options):
        """Run the last command that was printed."""
        return self.run(*self.printed[-1], *["-y"] * (self.printed[-1][0] == "revert"), *options)

    def put(self, znodes):
        """Create or overwrite znodes. Each path has a text, or a text and a short ACL. Returns the revision."""
        for path, each in znodes.items():
            value, text = each if isinstance(each, tuple) else (each, "")
            if (CHROOT + path).rstrip("/").encode() not in self.server.tree.nodes:
                self.client.ensure_path(path.rpartition("/")[0])
                self.client.create(path, value.encode(), acl(text or "all"))
                continue
            self.client.set(path, value.encode())
            if text:
                self.client.set_acls(path, acl(text))
        return self.revision

    def fill(self, parent, count, value=b""):
        """Create numbered children in one transaction."""
        self.client.ensure_path(parent)
        with self.client.transaction() as transaction:
            for number in range(count):
                transaction.create(f"{parent}/{number:03}", value)

    def container(self, path):
        request = CreateRequest((CHROOT + path).encode(), b"", stored_acl(acl("all")), CreateFlags.CONTAINER)
        multi(self.client, ((Op.CREATE_CONTAINER, request),))

    def delete(self, *paths):
        for path in paths:
            self.client.delete(path, recursive=True)

    def advance(self, path, count):
        """Raise a sequence counter."""
        for _ in range(count):
            self.client.delete(self.client.create(f"{path}/used", makepath=True))

    def counter(self, path):
        stat = self.client.exists(path)
        return (stat.cversion + stat.numChildren) // 2

    def state(self):
        """Return the znodes below the chroot in the form that `put` takes."""
        found = {}
        for key in self.server.tree.nodes:
            if key.startswith(f"{CHROOT}/".encode()):
                path = key.decode().removeprefix(CHROOT)
                value = (self.client.get(path)[0] or b"").decode()
                text = short(self.client.get_acls(path)[0]) if key in self.server.tree.acls else "all"
                found[path] = value if text == "all" else (value, text)
        return found
