"""A right that is withdrawn ends at every door.

The rows are `WITHDRAWALS`, and the columns are `Site.doors` at a member and at a proxy, each with a worker.
Every door is tried by a leaver and a keeper of the right: before, then on the same connections, then on new ones.

Cells that cannot exist:

- The API, the admin routes and the page at a worker: it serves only the wire.
- Past values on the wire: the protocol has none. The catch-up of a watch is tried instead.
- Open watches of the admin routes and the page: they have none, and poll on a connection that is kept alive.
- Past values of the page alone: it reads them from /znode/history and /znode/changes.
- The operator token in the API or at a proxy: only a member's wire and admin listener take it.
- The keeper's old connections after a member's restart: the proxy also makes its superusers log in again.
"""

import json
import ssl
from collections.abc import Callable
from contextlib import ExitStack, closing
from functools import partial
from typing import NamedTuple

import pytest

from tests.access.doors import MARKER, PATH, SECRET, TENANT, HttpClient, Login, WireClient, has_secret, shown_until
from tests.jute.factory import acl, i4, string, vector
from tests.proxy.workers.processes import spread, wait_for_workers
from tests.support.cluster_processes import CellProcesses
from tests.support.codec import create_body, set_data_body
from tests.support.proxy_process import ProxyProcess
from tests.support.server_process import free_port
from tests.support.waiting import wait_until
from znoded.command import main
from znoded.jute.ops import CreateFlags, Op
from znoded.tree.acl import digest_id

pytestmark = pytest.mark.tier("servers")


LEAVER, KEEPER = "x509:CN=leaver", "x509:CN=keeper"
#: Its certificate is of another CA.
PARTNER = "x509:CN=partner"
POLICY = f"/zookeeper/tenants{TENANT}".encode()
SUPER_DIGEST = f'super_digest = "{digest_id(b"super:pw").decode()}"'
SUPERUSERS = 'superusers = ["x509:CN=boss", "x509:CN=root", "sasl:ops"]'
#: So many connections that are made at once go to both a server and its worker.
CONNECTIONS = 6

API_READS = [f"/v1/get?key={PATH}", f"/v1/list?key={TENANT}", "/v1/range?prefix=/"]
ADMIN_READS = [f"/znode?path={PATH}", "/znode/subtree?path=/"]
CHANGES = [f"/znode/history?path={PATH}", "/znode/changes?path=/"]
PAGE_VIEWS = [f"/ui/api/znode?path={PATH}", f"/ui/api/lock?path={TENANT}"]
WATCH, OBSERVE = "/v1/watch?prefix=/", f"/v1/election/observe?election={TENANT}"


class Ports(NamedTuple):
    wire: int
    api: int
    metrics: int


class Site:
    """A member and a proxy, and a znode that only its ACL's readers may read, if they have the role."""

    def __init__(self, directory, stack):
        self._pki, self._stack = directory / "pki", stack
        self.certs("--hosts", "127.0.0.1", "--clients", "leaver,keeper,boss,root,guest")
        self._other_pki = directory / "other"
        assert not main(["certs", str(self._other_pki), "--hosts", "127.0.0.1", "--clients", "partner"])
        self.trust(is_partner_trusted=True)
        self._ports = {place: Ports(free_port(), free_port(), free_port()) for place in ("member", "proxy")}
        inherited = f'{SUPER_DIGEST}\n{SUPERUSERS}\nrequire = ["x509", "sasl", "digest"]'
        cluster = CellProcesses(directory, lambda _number: self._toml("member", inherited), size=1)
        self.member = stack.enter_context(cluster)[0]
        self.proxy = stack.enter_context(ProxyProcess(directory / "proxy", cluster.peer_addresses, self._toml("proxy")))
        self._wait_for_workers()
        for path in TENANT, MARKER:
            self._write(Op.CREATE, create_body(path.encode(), b""))
        self._revision = self._write(Op.CREATE, create_body(PATH.encode(), SECRET, CreateFlags.EPHEMERAL))  # a holder
        self._write(Op.CREATE, create_body(POLICY.rpartition(b"/")[0], b""))
        self._write(Op.CREATE, create_body(POLICY, b"{}"))
        self.set_role(LEAVER, KEEPER, PARTNER, "sasl:app")
        self._edited = self.set_acl(LEAVER, KEEPER, PARTNER, "sasl:app")

    def _toml(self, place, auth=""):
        ports, pki = self._ports[place], self._pki
        tls = f'certificate = "{pki}/member-1.crt"\nprivate_key = "{pki}/member-1.key"\nclient_ca = "{pki}/cas.crt"'
        tls += '\nclient_auth = "want"'
        return f"""
            [cluster]\nsecret = "an-example-secret-for-members"
            [auth]\n{auth}
            [auth.sasl_users]\nops = "pw"\napp = "pw"\nother = "pw"
            [limits]\nconnections_per_address = 0\nsession_timeout_max_ms = 600000
            [client]\nworkers = 1\ndrain_ms = 0
            [client.tls]\nlisten = ["127.0.0.1:{ports.wire}"]\n{tls}
            [api]\nlisten = "127.0.0.1:{ports.api}"
            [api.tls]\n{tls}
            [admin.tls]\nport_unification = true\n{tls}
            [metrics]\nlisten = "127.0.0.1:{ports.metrics}"
        """

    def _wait_for_workers(self):
        for ports in self._ports.values():
            wait_for_workers(ports.metrics, 1)

    def login(self, identity):
        scheme, _, name = identity.partition(":")
        tls = ssl.create_default_context(cafile=self._pki / "ca.crt")
        if scheme == "x509":
            pki = self._other_pki if identity == PARTNER else self._pki
            tls.load_cert_chain(*(pki / f"{name.removeprefix('CN=')}.{kind}" for kind in ("crt", "key")))
            return Login(tls)
        if scheme == "operator":  # which alone does not meet auth.require
            return Login(self.login("x509:CN=guest").tls, scheme, self.token_path.read_text().strip())
        return Login(tls, scheme, f"{name}:pw")

    @property
    def token_path(self):
        return self.member.data_dir / "operator-token"

    # ---- changes

    def _write(self, op, body):
        with WireClient(self._ports["member"].wire).log_in(self.login("x509:CN=root")) as root:
            reply = root.call(op, body)
        assert reply.error == 0
        return reply.zxid

    def edit(self):
        self._edited = self._write(Op.SET_DATA, set_data_body(PATH.encode(), SECRET + b"%d" % self._edited))
        self._write(Op.SET_DATA, set_data_body(MARKER.encode(), b""))

    def set_acl(self, *readers):
        entries = [acl(1, *reader.encode().split(b":")) for reader in readers]
        return self._write(Op.SET_ACL, string(PATH.encode()) + vector(*entries) + i4(-1))

    def set_role(self, *readers):
        self._write(Op.SET_DATA, set_data_body(POLICY, json.dumps({"roles": {"reader": readers}}).encode()))

    def certs(self, *arguments):
        assert not main(["certs", str(self._pki), *arguments])

    def trust(self, is_partner_trusted):
        folders = [self._pki, self._other_pki] if is_partner_trusted else [self._pki]
        (self._pki / "cas.crt").write_text("".join((each / "ca.crt").read_text() for each in folders))

    def remove(self, text):
        """Take a setting out of the configuration files."""
        for server in self.member, self.proxy:
            path = server.directory / "member.toml"
            path.write_text(path.read_text().replace(text, ""))

    def restart_without(self, text):
        self.remove(text)
        self.member.restart()
        self.proxy.wait_until_it_serves()
        self._wait_for_workers()

    # ---- doors

    def doors(self, login):
        """By place and name, on connections that are made now. Each may be tried once after each `edit`."""
        is_token, doors = login.scheme == "operator", {}
        for place in ["member"] if is_token else self._ports:
            found = [*self._wire_doors(place, login), *self._admin_doors(place, login)]
            found += [] if is_token else self._api_doors(place, login)
            doors |= {(place, name): door for name, door in found}
        return doors

    def _wire_clients(self, place, login):
        clients = [self._stack.enter_context(WireClient(self._ports[place].wire)) for _ in range(CONNECTIONS)]
        return [client.log_in(login) for client in clients]

    def _wire_doors(self, place, login):
        for number, client in enumerate(self._wire_clients(place, login)):
            client.watch()
            yield f"wire {number}: getData", client.get
            yield f"wire {number}: watch", client.had_event
            yield f"wire {number}: catch-up", lambda client=client: client.catches_up(self._edited - 1)

    def _dial(self, port, login):
        return self._stack.enter_context(closing(HttpClient(port, login)))

    def _now_and_past(self, targets):
        return [*targets, *(f"{target}&revision={self._revision}" for target in targets)]

    def _admin_doors(self, place, login):
        for target in *self._now_and_past(ADMIN_READS), *CHANGES, *PAGE_VIEWS:
            yield target, partial(self._dial(getattr(self, place).admin_port, login).shows, target)

    def _api_doors(self, place, login):
        dial = partial(self._dial, self._ports[place].api, login)
        call = dial().multiplexed()
        for target in *self._now_and_past(API_READS), f"/v1/lock/info?lock={TENANT}":
            yield target, partial(dial().shows, target)
            yield f"multiplexed {target}", lambda target=target: has_secret(b"".join(call(target)))
        session = json.loads(dial().ask("/v1/session/create", {"timeout_ms": 600_000}) or "{}").get("session")
        yield "session", partial(dial().shows, "/v1/txn", {"session": session, "then": [{"op": "get", "key": PATH}]})
        yield "replay", lambda: shown_until(dial().stream(f"{WATCH}&after={self._revision - 1}"), "progress")
        for name, lines in ("watch", dial().stream(WATCH)), ("multiplexed watch", dial().multiplexed()(WATCH)):
            shown_until(lines, "progress")
            yield name, partial(shown_until, lines, MARKER)
        leaders = dial().stream(OBSERVE)
        yield "observer", partial(shown_until, leaders, '"leader"') if shown_until(leaders, '"leader"') else bool

    def uses_workers(self, places):
        return all(all(spread(self._ports[place].metrics)) for place in places)


class Withdrawal(NamedTuple):
    leaver: str
    keeper: str
    withdraw: Callable[[Site], object]
    #: `write` counts at once. Servers notice a changed `file` by themselves, and a proxy the member's `restart`.
    by: str


ROOT = "x509:CN=root"
WITHDRAWALS = {
    "tightened-acl": Withdrawal(LEAVER, KEEPER, lambda site: site.set_acl(KEEPER), "write"),
    "removed-role": Withdrawal(LEAVER, KEEPER, lambda site: site.set_role(KEEPER), "write"),
    "removed-superuser": Withdrawal(
        "x509:CN=boss", ROOT, lambda site: site.restart_without('"x509:CN=boss",'), "restart"
    ),
    "removed-super-digest": Withdrawal(
        "digest:super", ROOT, lambda site: site.restart_without(SUPER_DIGEST), "restart"
    ),
    "removed-sasl-superuser": Withdrawal("sasl:ops", "sasl:app", lambda site: site.remove('ops = "pw"'), "file"),
    "replaced-token": Withdrawal("operator", ROOT, lambda site: site.token_path.write_text("n" * 32), "file"),
    "removed-ca": Withdrawal(PARTNER, KEEPER, lambda site: site.trust(is_partner_trusted=False), "file"),
    "revoked-key": Withdrawal(LEAVER, KEEPER, lambda site: site.certs("--revoke", "leaver"), "file"),
}


def opened(doors):
    return {cell for cell, door in doors.items() if door()}


@pytest.mark.parametrize("name", WITHDRAWALS)
def test_a_withdrawn_right_ends_at_every_door(tmp_path, name):
    row = WITHDRAWALS[name]
    with ExitStack() as stack:
        site = Site(tmp_path, stack)
        leaver, keeper = site.login(row.leaver), site.login(row.keeper)
        left = site.doors(leaver)
        wait_until(lambda: site.uses_workers({place for place, _ in left}))
        kept = site.doors(keeper)
        site.edit()
        assert (opened(left), opened(kept)) == (set(left), set(kept))

        row.withdraw(site)
        still_open = set(left)

        def have_closed():
            site.edit()
            still_open.intersection_update(opened({cell: left[cell] for cell in left if cell in still_open}))
            assert row.by == "restart" or opened(kept) == set(kept)
            return not still_open

        wait_until(have_closed, lambda: sorted(still_open), timeout_s=0 if row.by == "write" else 30, min_pause_s=0.5)

        left, kept = site.doors(leaver), site.doors(keeper)
        site.edit()
        assert (opened(left), opened(kept)) == (set(), set(kept))
        assert "Traceback" not in site.member.log() + site.proxy.log()
