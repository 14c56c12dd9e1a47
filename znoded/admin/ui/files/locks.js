// The Locks tab: all locks and elections, or the queue and the past holders of one.

import { author, silentHolder } from "./authors.js";
import { get, getConfirmedOrLocal } from "./data.js";
import { badge, card, empty, facts, h, href, note, pathLink, searchBox, table } from "./dom.js";
import { bytesOf, count, duration, textOf, time } from "./format.js";

export const title = "Locks";

const PAST_HOLDERS = 20;
const LAST_REVISION = 2n ** 63n - 1n;
// While a lock's queue stays the same, its past holders are read only this often, to follow ACLs and the retention.
const REUSE_MS = 60000;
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

function ending({ outcome, end, was_silent }) {
  if (outcome === "session_ended") return [badge("session ended", end.cause === "expiry" ? "warn" : ""), h("div", end.reason_text), end.ended_by && h("div.mono", end.ended_by), was_silent && silentHolder()];
  return outcome === "deleted" ? [badge("deleted by", "bad"), author({ author: end })] : outcome;
}

function pastHolders({ holders: past, oldest_time_ms, has_hidden, next_before }) {
  const isOperator = past.some((each) => each.logins);
  const client = ({ logins = [], address, session: id }) => [...logins.map((login) => h("div.mono", login)), session({ session: id, address })];
  const rows = past.slice(0, PAST_HOLDERS).map((each) => [
    h("span.mono", `${each.token}`), who({ value: each.value_base64 }), client(each),
    each.from_ms === null ? `before ${time(oldest_time_ms + 1000)}` : time(each.from_ms), time(each.to_ms), ending(each),
  ]);
  const hasMore = next_before !== null || past.length > rows.length;
  return card("Past holders",
    rows.length > 0 && table(["Token", "Identifier", "Client", "From", "To", "Ended"], rows),
    !rows.length && !hasMore && !has_hidden && note(`None since ${time(oldest_time_ms)}, where the history begins.`),
    hasMore && note("znoded locks --history lists any earlier ones."),
    has_hidden && note("ACLs hide some holders from you."),
    rows.length > 0 && !isOperator && note("Only operators see a holder's login and address."));
}

/** Return a loader of a lock's past holders, which asks the member again only after `changed()` has a new value. */
function pastLoader(path, changed) {
  let last;
  return async () => {
    const version = changed();
    if (version && last?.version === version && performance.now() - last.at < REUSE_MS) return last.answer;
    const { stale, ...answer } = await getConfirmedOrLocal("locks/history", { path, exact: true, before: LAST_REVISION, limit: PAST_HOLDERS });
    last = { version, answer, at: performance.now() };
    return answer;
  };
}

export function open(page) {
  if (page.path) {
    const [present, past] = [h("div.stack"), h("div.stack")];
    let changed;
    const loadQueue = async () => {
      const answer = await get("ui/api/lock", { path: page.path }).catch((error) => {
        changed = error.code;
        throw error;
      });
      changed = answer.changed.join();
      return answer;
    };
    page.live(present, loadQueue, queue);
    page.live(past, pastLoader(page.path, () => changed), pastHolders);
    return [h("div.bar", h("h1.mono", page.path), h("a", { href: href("tree", page.path) }, "Show in the tree")), h("div.stack", present, past)];
  }
  const body = h("section.card");
  const filter = searchBox("Filter by path", () => reload());
  const reload = page.live(body, () => get("ui/api/locks", { filter: filter.value }), (answer) => overview(answer, filter.value));
  return [h("div.bar", h("h1", "Locks and elections"), filter), body];
}
