"""Writes to a member, and works out by itself what reads and watches must return."""

from __future__ import annotations

from tests.api.calls import write
from tests.api.harness import b64


def is_within(key, prefix):
    return f"{key}/".startswith(prefix.rstrip("/") + "/")


def shown(fields, with_text, with_value=True):
    """Return an item, a contender or an event of the model as a response has it."""
    fields = dict(fields)
    text = fields.pop("text")
    if text is None or not with_value:
        return fields | {"value": None} | ({"text": None} if with_text else {})
    return fields | {"value": b64(text.encode())} | ({"text": text} if with_text else {})


class Model:
    """Knows the ops put and delete. `items` and `events` are by revision."""

    def __init__(self, api, wall):
        self.api, self.wall = api, wall
        self.revision = api.member.tree.zxid
        self.items, self.events = {self.revision: {}}, {}

    @property
    def present(self):
        return self.items[self.revision]

    def write(self, *ops, **fields):
        time_ms = self.wall.step()
        self.record(write(self.api, *ops, **fields), time_ms, ops)
        return self.revision

    def record(self, revision, time_ms, ops):
        items, events = dict(self.present), []
        for op in ops:
            key = op["key"]
            if op["op"] == "delete":
                event, item = "deleted", items.pop(key) | {"text": None}
            else:
                event = "changed" if key in items else "created"
                new = {"key": key, "version": -1, "create_revision": revision, "create_time_ms": time_ms}
                new["session"] = self.api.owner_id if op.get("ephemeral") else None
                item = items.get(key, new) | {"text": op["text"], "mod_revision": revision, "mod_time_ms": time_ms}
                item = items[key] = item | {"version": item["version"] + 1}
            common = {name: item[name] for name in ("key", "text", "version", "create_revision")}
            events.append({"event": event, "time_ms": time_ms, **common})
        self.revision, self.items[revision], self.events[revision] = revision, items, events

    def lines(self, fields, after, may_read):
        """Return the lines of events that a watch with these fields gets after a revision."""

        def is_sent(key):
            return (key == fields["key"] if "key" in fields else is_within(key, fields["prefix"])) and may_read(key)

        return [
            {"type": "events", "revision": revision, "events": sent}
            for revision, events in self.events.items()
            if revision > after
            and (sent := [shown(each, fields.get("with_text")) for each in events if is_sent(each["key"])])
        ]
