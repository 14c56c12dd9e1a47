"""`znoded tenant move`, which moves a tenant to another cluster, and `forget`, which frees its name in the old one."""

from __future__ import annotations

import os
import secrets
from collections.abc import Callable
from contextlib import ExitStack
from functools import partial
from http import HTTPStatus
from typing import Any, TypeVar

import click

from znoded.admin.responses.endpoint import Endpoint
from znoded.admin.responses.moves import FORGET, PIECE, SURVEY
from znoded.cli.connection.admin_client import AdminError
from znoded.cli.connection.defaults import TIMEOUT_S
from znoded.cli.connection.options import connection_flags, connection_of, connection_options, given_flags
from znoded.cli.connection.zk_client import Connection
from znoded.cli.help_sections import ConnectionOption
from znoded.cli.output import failing_on, json_option, print_json, print_line, stacked, warn
from znoded.cli.progress import count_progress
from znoded.cli.retries import Retrier
from znoded.cli.seconds import Seconds
from znoded.cli.signals import interrupted_by_sigterm
from znoded.cli.tenants.mover import Aborter, MoveFailed, Mover, StepRefused, Unreachable, take_step, view_of
from znoded.common.units import counted
from znoded.tree.moves.state import Phase
from znoded.tree.tenants.policy import InvalidPolicy, parse_policy

T = TypeVar("T")

#: The HTTP response timeout. It exceeds the time that a member waits for a read and then for the commit.
RESPONSE_TIMEOUT_S = 20.0
#: The timeout for the `survey` and `piece` routes, which walk the whole tenant, at least on the first call.
SURVEY_TIMEOUT_S = 600.0
POLL_S = 0.25
#: How long an abort retries the target cluster. It can make the tenant writable again without the target.
ABORT_TARGET_TIMEOUT_S = 5.0
_TRANSIENT = (0, HTTPStatus.BAD_GATEWAY, HTTPStatus.SERVICE_UNAVAILABLE, HTTPStatus.GATEWAY_TIMEOUT)
_TLS_FILES = ("ca", "cert", "key")
_SOURCE_ONLY_FLAGS = ("profile", "hosts", "admin_urls", "cluster_id", "token_dir")
_UNFINISHED = "A move that has begun stays as it is: run the same command to resume it, or add --abort"


def _checked_name(_context: click.Context, _parameter: click.Parameter, text: str) -> str:
    name = text.strip("/")
    with failing_on(InvalidPolicy):
        parse_policy(name.encode(errors="surrogatepass"), b"")
    return name


#: The argument NAME of `znoded tenant`'s subcommands.
name_argument = click.argument("name", callback=_checked_name)


class AdminCluster:
    """A client for a cluster's tenant-move routes. It retries for `timeout_s`, since every step is idempotent."""

    def __init__(self, connection: Connection, timeout_s: float) -> None:
        self.url = (
            connection.admin.url if connection.admin_if_found() else connection.admin_urls or connection.hosts or ""
        )
        self._client = connection.admin
        self._flag = connection.admin_option
        self._timeout_s = timeout_s

    def call(self, endpoint: Endpoint[T], **fields: object) -> T:
        response_timeout_s = SURVEY_TIMEOUT_S if endpoint in (SURVEY, PIECE) else RESPONSE_TIMEOUT_S
        retrier = None
        while True:
            try:
                return self._client.json(endpoint, fields, response_timeout_s)
            except AdminError as error:
                if error.status not in _TRANSIENT:
                    raise self._to_move_error(error) from error
                if retrier is None:
                    retrier = Retrier(timeout_s=self._timeout_s, first_s=POLL_S)
                    warn(f"{error.message}; retrying for {self._timeout_s:g} s")
                if not retrier.pause():
                    raise Unreachable(error.message) from error

    def _to_move_error(self, error: AdminError) -> MoveFailed:
        flag = self._flag
        if error.status == HTTPStatus.CONFLICT:
            return StepRefused(error.message)
        if error.status in (HTTPStatus.UNAUTHORIZED, HTTPStatus.FORBIDDEN) and flag != "--admin":
            what = "needs a login" if error.status == HTTPStatus.UNAUTHORIZED else "refuses these credentials"
            return MoveFailed(
                f"{self.url} {what} ({error.status}): give its superuser ({flag}-auth digest:super:PASSWORD) or that "
                f"member's operator token ({flag}-data-dir DIRECTORY)"
            )
        return MoveFailed(error.message)


class Report(ExitStack):
    """Reports a move's progress on standard error: a line per step, and on a terminal a bar for the copy."""

    def __init__(self) -> None:
        super().__init__()
        self._advance: Callable[[int], None] | None = None
        self._done = 0
        self._awaited = ""
        self._polls = Retrier(first_s=POLL_S, max_s=POLL_S)

    def say(self, text: str) -> None:
        self.close()
        self._advance = None
        warn(text)

    def copied(self, done: int, total: int) -> None:
        if self._advance is None:
            self.say(f"copying {counted(total - done, 'znode')}")
            self._advance, self._done = self.enter_context(count_progress("znodes", total)), 0
        self._advance(done - self._done)
        self._done = done

    def waiting(self, text: str) -> None:
        if text != self._awaited:
            self._awaited = text
            self.say(text)
        self._polls.pause()


def _side_options(side: str, role: str) -> Callable[[Any], Any]:
    credential = partial(click.option, cls=ConnectionOption)
    return stacked(
        click.option(f"--{side}", f"{side}_url", metavar="URL", help=f"The admin listener of a member of the {role}."),
        click.option(f"--{side}-profile", metavar="NAME", help=f"Or the profile of the {role}."),
        credential(
            f"--{side}-auth",
            metavar="digest:USER:PASSWORD",
            envvar=f"ZNODED_{side.upper()}_AUTH",
            show_envvar=True,
            help=f"The {role}'s superuser, in place of --auth.",
        ),
        credential(f"--{side}-data-dir", metavar="DIRECTORY", help="Or its data directory, for the operator token."),
        *(credential(f"--{side}-{each}", metavar="FILE", help=f"In place of --admin-{each}.") for each in _TLS_FILES),
    )


def _cluster(side: str, options: dict[str, Any], timeout_s: float, is_default: bool = False) -> AdminCluster | None:
    """Return a client for the cluster that the `--from` or `--to` options (`side`) name, or None if they name none.

    With `is_default`, fall back to the cluster of `--profile` or `--hosts`.
    """
    fields = {"url": "admin_urls", "profile": "profile", "auth": "auth", "data_dir": "token_dir"}
    fields |= {each: f"admin_{each}" for each in _TLS_FILES}
    own = {name: value for key, name in fields.items() if (value := options[f"{side}_{key}"]) is not None}
    common = given_flags()
    is_named = common.keys() & {"profile", "hosts", "admin_urls"} or any(
        map(os.getenv, ("ZNODED_PROFILE", "ZNODED_HOSTS", "ZNODED_ADMIN"))
    )
    is_own_choice = bool(own.keys() & {"admin_urls", "profile"})
    if not (is_own_choice or (is_default and is_named)):
        return None
    if side == "to":
        common = {name: value for name, value in common.items() if name not in _SOURCE_ONLY_FLAGS} | {"profile": None}
    if own.keys() & {"admin_cert", "admin_key"}:
        own = {"admin_cert": None, "admin_key": None, **own}
    flags = {
        **common,
        **own,
        "admin_option": f"--{side}",
        "prefixed": tuple(own),
        "timeout_s": min(timeout_s, TIMEOUT_S),
        "is_own_choice": is_own_choice,
    }
    if not flags.get("profile", os.getenv("ZNODED_PROFILE")) and (auth := os.getenv("ZNODED_AUTH")):
        flags.setdefault("auth", auth)  # it is for both clusters, like --auth
    return AdminCluster(connection_of(flags), timeout_s)


@click.command()
@name_argument
@_side_options("from", "source")
@_side_options("to", "target")
@click.option("--abort", is_flag=True, help="Take an unfinished move back.")
@click.option("--force", is_flag=True, help="With --abort: the other cluster is gone for good, so do not ask it.")
@click.option(
    "--timeout", type=Seconds(0.1, 3600), default=30.0, show_default=True, help="Retry a failed request for so long."
)
@json_option
@connection_flags("timeout_s")
@failing_on(MoveFailed)
def move(name: str, abort: bool, force: bool, timeout: float, as_json: bool, **options: Any) -> int | None:
    """Move a tenant to another cluster. Run it again to resume a move that was interrupted.

    The tenant's writes are refused during the copy. Then the sessions that have ephemerals or watches in it end. The
    target accepts writes once the timeouts of those sessions have passed.

    Without --from, the source is the cluster of --profile or --hosts. --auth and the TLS options are for both.
    """
    if force and not abort:
        raise click.UsageError("--force needs --abort")
    is_target_alone = force and (options["to_url"] or options["to_profile"])
    source = _cluster("from", options, timeout, is_default=not is_target_alone)
    target = _cluster("to", options, min(timeout, ABORT_TARGET_TIMEOUT_S) if abort and source else timeout)
    if source is None and not (force and target):
        raise click.UsageError("Missing option '--from'.")
    try:
        with interrupted_by_sigterm(), Report() as report:
            if abort:
                return _abort(Aborter(name, source, target, report, force), name, target is not None, as_json)
            if source is None or target is None:
                raise click.UsageError("Missing option '--to'.")
            here, there = Mover(name, source, target, report, lambda: secrets.randbelow(1 << 53) + 1).run()
    except Unreachable as error:
        raise MoveFailed(f"{error}. {_UNFINISHED}") from error
    except KeyboardInterrupt:
        warn(f"interrupted. {_UNFINISHED}")
        raise
    if as_json:
        sides = {"from": source.url, "to": target.url}
        print_json({"tenant": name, "result": "moved", "move": f"{here.move_id:016x}", **sides, "znodes": there.total})
    else:
        print_line(f"moved {name} from {source.url} to {target.url}; point its clients there")
    return None


def _abort(aborter: Aborter, name: str, has_target: bool, as_json: bool) -> int:
    aborter.run()
    ended = aborter.thawed or aborter.discarded
    if as_json:
        move_id = ended and f"{ended.move_id:016x}"
        print_json({"tenant": name, "result": "aborted" if ended else "no_move", "move": move_id})
    else:
        print_line(f"aborted the move of {name}" if ended else f"{name} has no unfinished move")
    if aborter.unreachable is not None:
        warn(f"{aborter.unreachable}. A partial copy may be left there; repeat the abort to remove it")
        return 1
    if aborter.thawed and not has_target:
        warn(f"a partial copy may be left at {aborter.thawed.peer_url}; repeat the abort with --to to remove it")
    return 0


@click.command()
@name_argument
@json_option
@connection_options
@failing_on(MoveFailed)
def forget(connection: Connection, name: str, as_json: bool) -> None:
    """Free the name of a tenant that moved away, so that its path can be used in this cluster again."""
    cluster = AdminCluster(connection, ABORT_TARGET_TIMEOUT_S)
    placement = view_of(cluster, name).placement
    if placement.phase is not Phase.AWAY:
        why = "its move is unfinished" if placement.is_unfinished else "its name is not blocked"
        raise click.ClickException(f"{name} has not moved away from {cluster.url}: {why}")
    take_step(cluster, FORGET, name, placement)
    if as_json:
        print_json({"tenant": name, "result": "forgotten"})
    else:
        print_line(f"/{name} is free again at {cluster.url}; a client that still uses it there will not be refused")
