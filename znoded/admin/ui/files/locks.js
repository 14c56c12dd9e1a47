// The Locks tab: all locks and elections, or the queue of one.

import { get } from "./data.js";
import { badge, card, empty, facts, h, href, note, pathLink, searchBox, table } from "./dom.js";
import { bytesOf, count, duration, textOf, time } from "./format.js";

export const title = "Locks";

const STATES = { holds: ["holder", "good"], waits: ["waiting", ""], delayed: ["lock-delay", "warn"] };
const muted = (text) => h("span.muted", text);
const since = (ms, now) => (ms == null ? muted("unknown") : h("span", { title: time(ms) }, duration(now - ms)));
const session = ({ session: id, address }) => (id ? [h("a.mono", { href: href("sessions", `/${id}`) }, id), address && h("div.mono", address)] : muted("–"));

function who({ value }) {
  if (value === undefined) return badge("no access", "warn");
  return value ? h("b", textOf(bytesOf(value)) ?? "(binary)") : muted("(no identifier)");
}

function overview({ locks, more, now_ms }, isFiltered) {
  if (!locks.length && isFiltered) return empty("No match", "No lock has this text in its path.");
  if (!locks.length) return empty("No locks or elections", "One appears here while a client holds it or waits for it, if ACLs let you see it.");
  const rows = locks.map(({ path, recipe, holders, waiting, held_since_ms, queue: [first] }) => [
    [pathLink("locks", path), h("div.muted", recipe)],
    first.state === "delayed" ? badge(...STATES.delayed) : [who(first), holders > 1 && ` and ${holders - 1} more`],
    h("span.mono", first.token ?? "–"), since(held_since_ms, now_ms), session(first),
    waiting ? badge(count(waiting), "accent") : muted("0"),
  ]);
  return [table(["Lock or election", "Holder", "Token", "Held for", "Session", "Waiting"], rows),
    more > 0 && note(`${count(more)} more are not shown. Use the filter to find them.`)];
}

function queue(lock) {
  if (!lock.length) return h("section.card", empty("Free", "No client holds this lock or waits for it."));
  const rows = lock.queue.map((each, index) => [
    index + 1, badge(...STATES[each.state]), who(each), h("span.mono", each.token ?? "–"), since(each.since_ms, lock.now_ms), session(each),
    h("a.mono", { href: href("tree", each.path) }, each.path.split("/").at(-1)),
  ]);
  return [
    card("Summary", facts([["Recipe", lock.recipe ?? "unknown"], ["Holders", count(lock.holders)],
      ["Waiting", count(lock.waiting)], ["Held for", since(lock.held_since_ms, lock.now_ms)]])),
    card("Queue", table(["#", "State", "Identifier", "Token", "Queued for", "Session", "Znode"], rows),
      lock.length > rows.length && note(`${count(lock.length - rows.length)} more are not shown.`)),
  ];
}

export function open(page) {
  if (page.path) {
    const body = h("div.stack");
    page.live(body, () => get("ui/api/lock", { path: page.path }), queue);
    return [h("div.bar", h("h1.mono", page.path), h("a", { href: href("tree", page.path) }, "Show in the tree")), body];
  }
  const body = h("section.card");
  const filter = searchBox("Filter by path", () => reload());
  const reload = page.live(body, () => get("ui/api/locks", { filter: filter.value }), (answer) => overview(answer, filter.value));
  return [h("div.bar", h("h1", "Locks and elections"), filter), body];
}
