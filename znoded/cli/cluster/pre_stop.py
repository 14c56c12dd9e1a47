"""`znoded pre-stop`: a Kubernetes preStop hook that delays a member's stop while the quorum needs the member.

The StatefulSet controller deletes a pod regardless of the other pods and of disruption budgets, but the pod runs until
its hook returns. Every resize replaces or deletes a pod, so the hook also adjusts the membership to the replica count.
"""

from __future__ import annotations

import http.client
import json
import os
import re
import ssl
import time
from collections.abc import Callable, Mapping
from contextlib import closing
from functools import partial
from http import HTTPStatus
from pathlib import Path
from typing import Any, Literal, NamedTuple

import click

from znoded.admin.responses.cluster import CHANGE_MEMBERS, MEMBERS, ServerLines
from znoded.cli.cluster.members import CHANGE_TIMEOUT_S
from znoded.cli.connection.credentials import operator_token
from znoded.cli.retries import Retrier
from znoded.net.http.remote_readiness import State, connection_to, readiness_at
from znoded.status.rows import MemberList, MemberRow, NoMemberList

TIMEOUT_S = 3.0


def replicas_of(stateful_set: str, account: Path) -> int | None:
    """Fetch the StatefulSet's replica count from Kubernetes: 0 if it is deleted, None if the request fails.

    `account` is the service account's directory, with the files token, ca.crt and namespace.
    """
    try:
        namespace = (account / "namespace").read_text().strip()
        # A namespace that is being deleted gets no new pods, and keeps its other objects until the pods are gone.
        if _get(f"/api/v1/namespaces/{namespace}", account).get("metadata", {}).get("deletionTimestamp"):
            return 0
        scale = _get(f"/apis/apps/v1/namespaces/{namespace}/statefulsets/{stateful_set}/scale", account)
        return 0 if scale.get("code") == HTTPStatus.NOT_FOUND else int(scale["spec"].get("replicas", 0))
    except (OSError, ValueError, KeyError, http.client.HTTPException):
        return None


def _get(path: str, account: Path) -> dict[str, Any]:
    """GET an object from the Kubernetes API. A refused request returns a Status object with the HTTP `code`."""
    host, port = os.environ["KUBERNETES_SERVICE_HOST"], int(os.environ["KUBERNETES_SERVICE_PORT"])
    context = ssl.create_default_context(cafile=account / "ca.crt")
    context.verify_flags &= ~ssl.VERIFY_X509_STRICT  # the CAs of older clusters lack key identifiers
    with closing(http.client.HTTPSConnection(host, port, timeout=TIMEOUT_S, context=context)) as connection:
        connection.request("GET", path, headers={"Authorization": f"Bearer {(account / 'token').read_text().strip()}"})
        return dict(json.load(connection.getresponse()))


POLL_S = 0.5
#: After this time without a leader the pod may stop, because there is no quorum to protect.
NO_LEADER_S = 5.0
_LAST_COPY = "this member's data files are gone, and its memory may be the last copy: run `znoded backup --allow-stale`"

#: A function that returns the readiness of the member at a peer address.
StateAt = Callable[[str], State]


class Step(NamedTuple):
    """What the preStop hook is waiting for (`why`), and any membership change to send to `POST /members` meanwhile."""

    why: str
    change: Mapping[str, object] | None = None


def next_step(view: MemberList, stateful_set: str, replicas: int | None, state_at: StateAt) -> Step | None:
    """Return why this pod must wait before it stops, or None if it may stop now."""
    members = {each["number"]: each for each in view["members"]}
    own = members.pop(view["member"], None)
    if own is None:
        return None
    if view.get("files_lost") and sum(each["phase"] == "voter" for each in members.values()) < 2:
        return Step(_LAST_COPY)
    # An uninstall deletes the Role and the Service that resolves the other pods. A pod's own name stays in /etc/hosts.
    if replicas is None and all(state_at(each["peer"]) is State.DOWN for each in members.values()):
        return None
    if own["phase"] == "leaving":
        return Step("this member is being removed")
    if replicas is not None and (resize := _resize(own, members, stateful_set, replicas, state_at)):
        return resize
    if own["phase"] != "voter":
        return None
    voters = [each for each in members.values() if each["role"] == "voter"]
    unfit = [
        each["number"]
        for each in voters
        if each["phase"] != "voter" or each["blocks"] or state_at(each["peer"]) in (State.DOWN, State.NOT_READY)
    ]
    quorum = (1 + sum(each["phase"] == "voter" for each in voters)) // 2 + 1
    # A cluster of one or two voters can never spare a voter, so there the pod waits only until all are ready.
    if not unfit or len(voters) - len(unfit) >= quorum:
        return None
    return Step(f"the quorum needs this member until these are ready: {', '.join(map(str, unfit))}")


def _resize(
    own: MemberRow, others: Mapping[int, MemberRow], stateful_set: str, replicas: int, state_at: StateAt
) -> Step | None:
    """Return a `Step` that adds ready members or removes surplus ones to match the StatefulSet's `replicas`, or None.

    Pod N runs member N + 1. Members that run outside this StatefulSet are never removed.
    """
    own_pod = re.compile(rf"^{re.escape(stateful_set)}-{own['number'] - 1}(?=\.)")
    if not own_pod.match(own["peer"]):
        return None

    def address(kind: Literal["peer", "client"], number: int) -> str:
        return own_pod.sub(f"{stateful_set}-{number - 1}", own[kind])

    members = {**others, own["number"]: own}
    if surplus := sorted(n for n, each in members.items() if n > replicas and each["peer"] == address("peer", n)):
        return Step(f"removing the members {surplus}, for {replicas} replicas", {"remove": surplus})
    missing = (number for number in range(1, replicas + 1) if number not in members)
    if ready := [number for number in missing if state_at(address("peer", number)) is State.READY]:
        lines = [f"server.{n}={address('peer', n)};{address('client', n)}".rstrip(";") for n in ready]
        return Step(f"adding the members {ready}, for {replicas} replicas", {"add": lines})
    return None


class LocalMember:
    """A client for the admin listener of this pod's member."""

    def __init__(self, port: int, is_tls: bool, data_dir: str) -> None:
        self._connect = partial(connection_to, "localhost", port, is_tls, CHANGE_TIMEOUT_S)
        self._headers = {"Authorization": f"Bearer {operator_token(data_dir)}", "Content-Type": "application/json"}

    def members(self, change: Mapping[str, object] | None = None) -> MemberList | ServerLines | NoMemberList:
        """Fetch the member list, or POST `change` to it. On failure, the result has an `error` key."""
        try:
            with closing(self._connect()) as connection:
                endpoint = CHANGE_MEMBERS if change else MEMBERS
                connection.request(
                    endpoint.method, endpoint.path, json.dumps(change) if change else None, self._headers
                )
                return endpoint.decode(connection.getresponse().read())
        except (OSError, ValueError, http.client.HTTPException) as error:
            return {"error": str(error)}


def wait_until_spare(
    member: LocalMember, stateful_set: str, replicas: Callable[[], int | None], state_at: StateAt, timeout_s: float
) -> None:
    """Block until this pod's member may stop. Raises ClickException on a timeout or if the member does not answer."""
    began_s = leader_seen_s = time.monotonic()
    last_printed, polls = "", Retrier(first_s=POLL_S, max_s=POLL_S)
    while (wanted := replicas()) != 0 and "members" in (view := member.members()):
        if view["leader"]:
            leader_seen_s = time.monotonic()
            if (step := next_step(view, stateful_set, wanted, state_at)) is None:
                return
        elif view.get("files_lost"):
            step = Step(_LAST_COPY)
        elif time.monotonic() - leader_seen_s > NO_LEADER_S:
            return
        else:
            step = Step("no leader is known")
        error = member.members(step.change).get("error") if step.change else None
        why = f"{step.why}: {error}" if error else step.why
        if time.monotonic() - began_s > timeout_s:
            raise click.ClickException(f"stopping after {timeout_s:g} s, although {why}")
        if why != last_printed:
            last_printed = why
            click.echo(f"the stop waits: {why}")
        polls.pause()
    if wanted != 0:
        raise click.ClickException(f"stopping at once, since GET /members failed: {view.get('error')}")


@click.command()
@click.argument("stateful_set")
@click.option("--data-dir", metavar="DIRECTORY", required=True, help="The member's, for its operator token.")
@click.option("--account", metavar="DIRECTORY", required=True, help="A service account's token, ca.crt and namespace.")
@click.option("--admin-port", metavar="PORT", type=click.IntRange(1, 65535), default=8080, help="That of all members.")
@click.option("--https", is_flag=True, help="The admin listeners use TLS.")
@click.option("--timeout", metavar="SECONDS", type=click.IntRange(0), default=3600, help="The longest wait.")
def pre_stop(stateful_set: str, data_dir: str, account: str, admin_port: int, https: bool, timeout: int) -> None:
    """In a pod of a StatefulSet: wait until its member can stop without the loss of the quorum.

    First it adds or removes members, to match the StatefulSet's replicas. The service account must be allowed to read
    the StatefulSet's scale and its namespace.
    """

    def state_at(peer: str) -> State:
        return readiness_at(peer, admin_port, https).state

    member = LocalMember(admin_port, https, data_dir)
    wait_until_spare(member, stateful_set, partial(replicas_of, stateful_set, Path(account)), state_at, timeout)
