"""The admin HTTP routes of a live migration."""

from __future__ import annotations

import json
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import asdict
from typing import Any

from twisted.logger import Logger

from znoded.access.viewer import Viewer
from znoded.admin.listener.download import Download
from znoded.admin.listener.route import Call, Reply, json_reply
from znoded.admin.responses.migration import Verification
from znoded.migrate.checks.named import Check, UnknownCheck, checks_named, judge, lines_of
from znoded.migrate.live.control import Control, OutcomeUnknown, StepRefused
from znoded.net.http.errors import RouteError, bad_request, conflict, outcome_unknown

log = Logger()

#: Each step's name, with an example JSON body that defines the allowed fields and their types.
_WAIVE = {"waive": ["CHECK"]}
STEPS: dict[str, dict[str, Any]] = {
    "cutover": {"force": True, **_WAIVE},
    "retreat": _WAIVE,
    "follow": {"discard": True, **_WAIVE},
    "finish": _WAIVE,
    "freeze": _WAIVE,
    "thaw": _WAIVE,
}


class Migration:
    """The request handlers for `/migration`. Any member can serve them."""

    def __init__(self, control: Control) -> None:
        self._control = control

    async def status(self, call: Call) -> Reply:
        """Report the migration's phase, next step and blockers. Paths that the caller may not list are hidden."""
        viewer = _viewer_of(call)
        with refusals():
            status = await self._control.status(viewer, _waived_in_query(call))
        return json_reply(self._control.mask_paths(viewer, asdict(status)), indent=2)

    async def verify(self, call: Call) -> Reply:
        """Compare the cluster's tree and settings with ZooKeeper's, and report the problems found."""
        with refusals():
            waived = _waived_in_query(call)
            verdict = await self._control.verify()
        judgement = judge(verdict.problems, waived)
        response: Verification = {
            "zxid": verdict.zxid,
            "znodes": verdict.znodes,
            "digest": verdict.digest,
            "problems": judgement.blockers,
            "notes": verdict.notes,
            "rehearsal": verdict.rehearsal,
            "failed_checks": judgement.failed,
            "waived_checks": judgement.waived,
        }
        return json_reply(self._control.mask_paths(_viewer_of(call), response), indent=2)

    async def step(self, call: Call) -> Reply:
        """Run the migration step that the route names (a key of `STEPS`), with arguments from the JSON body."""
        arguments = _arguments(call.body, STEPS[call.name])
        if arguments:
            log.info("migration: {name} with {arguments}", name=call.name, arguments=repr(arguments)[:1000])
        with refusals():
            if "waive" in arguments:
                arguments["waive"] = checks_named(arguments["waive"])
            return json_reply(await getattr(self._control, call.name)(**arguments), indent=2)

    async def snapshot(self, call: Call) -> Download:
        """Stream the frozen tree as a ZooKeeper snapshot. `?zxid=` must be the zxid that the `freeze` step returned."""
        zxid = call.number("zxid")
        if zxid is None:
            raise bad_request("expected ?zxid= with the zxid of the freeze")
        chunks = self._control.snapshot(zxid)

        async def next_chunk() -> bytes:
            with refusals():
                return next(chunks, b"")

        return Download(next_chunk)


def _viewer_of(call: Call) -> Viewer | None:
    try:
        return call.viewer
    except RouteError:
        return None


def _waived_in_query(call: Call) -> frozenset[Check]:
    return checks_named(name.decode(errors="replace") for name in call.texts("waive"))


def _arguments(body: bytes, example: dict[str, Any]) -> dict[str, Any]:
    try:
        arguments = json.loads(body or b"{}")
    except (ValueError, RecursionError):
        arguments = None
    if not (
        isinstance(arguments, dict)
        and all(name in example and type(value) is type(example[name]) for name, value in arguments.items())
        and all(isinstance(name, str) for name in arguments.get("waive", ()))
    ):
        raise bad_request(f"expected no body, or {json.dumps(example)}")
    return arguments


@contextmanager
def refusals() -> Iterator[None]:
    """Convert the exceptions of a migration step into HTTP errors."""
    try:
        yield
    except UnknownCheck as error:
        raise bad_request(str(error), field="waive") from None
    except StepRefused as refused:
        lines = [str(refused), *lines_of(refused.failed_checks)]
        details = {"failed_checks": refused.failed_checks} if refused.failed_checks else {}
        raise conflict("\n  ".join(lines), **details) from None
    except OutcomeUnknown as error:
        raise outcome_unknown(str(error)) from None
