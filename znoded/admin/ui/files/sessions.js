// The Sessions tab: the sessions of the cluster, or one with its ephemerals, or why one has ended.

import { silentHolder } from "./authors.js";
import { getConfirmedOrLocal } from "./data.js";
import { card, empty, facts, h, href, navigate, note, pathLink, refusal, searchBox, table } from "./dom.js";
import { count, plural, rounded, time } from "./format.js";

export const title = "Sessions";

const LISTED_PATHS = 3;
const SINGLE_PATHS = 1000;
const timeout = (session) => `${rounded(session.timeout_ms / 1000)} s`;
const server = (session) => (session.at_proxy ? "a proxy" : session.member || "–");
const logins = ({ identities }) => (identities ? h("span.mono", identities) : h("span.muted", identities === "" ? "anonymous" : identities === null ? "shown to operators" : "unknown"));

function address(session, unanswered) {
  if (session.internal) return h("span.muted", "internal");
  if (session.address) return h("span.mono", session.address);
  const place = session.at_proxy ? "proxy " : `member ${session.member} `;
  const silent = Object.entries(unanswered).map((each) => each.join(" "));
  const why = silent.find((each) => each.startsWith(place));
  return h("span.muted", why ? `unknown: ${why}` : silent.length ? "unknown" : "no client connection");
}

function ephemerals(session, most) {
  const shown = session.ephemerals.slice(0, most);
  const rest = session.ephemeral_count - shown.length;
  return [shown.map((path) => h("div", pathLink("tree", path))), rest > 0 && h("div.muted", `${count(rest)} not shown`),
    !session.ephemeral_count && h("span.muted", "none")];
}

function list(answer, after, withInternal) {
  if (!answer.count) return h("section.card", empty("No sessions", "A session appears here when a client connects."));
  const internal = answer.sessions.filter((session) => session.internal).length;
  const toggle = `${href("sessions")}?${new URLSearchParams({ ...(after && { after }), ...(!withInternal && { internal: 1 }) })}`;
  const rows = answer.sessions.filter((session) => withInternal || !session.internal).map((session) => [
    h("a.mono", { href: href("sessions", `/${session.id}`) }, session.id), address(session, answer.unanswered),
    logins(session), server(session), timeout(session), ephemerals(session, LISTED_PATHS),
  ]);
  return [card(plural(answer.count, "session"), table(["Session", "Client address", "Identities", "Member", "Timeout", "Ephemerals"], rows),
    internal > 0 && note(h("a", { href: toggle }, `${withInternal ? "Hide" : "Show"} ${plural(internal, "internal session")}`))),
    h("div.bar", after && h("a", { href: href("sessions") }, "First page"),
      answer.more && h("a", { href: `${href("sessions")}?after=${answer.sessions.at(-1).id}` }, "Next page"))];
}

function single({ sessions: [session], unanswered }) {
  return [card("Summary", facts([["Client address", address(session, unanswered)], ["Identities", logins(session)], ["Member", server(session)], ["Timeout", timeout(session)]])),
    card(plural(session.ephemeral_count, "ephemeral"), note(ephemerals(session, SINGLE_PATHS)))];
}

const known = (text) => (text ? h("span.mono", text) : h("span.muted", "not known"));

function ended(session) {
  const { author, locks } = session;
  const ofOperators = (content) => ("session" in author ? content : h("span.muted", "shown to operators"));
  const ofLocks = new Set(locks.map((lock) => lock.path));
  const others = session.ephemerals.filter((path) => !ofLocks.has(path));
  return [
    card("Ended", facts([
      ["Cause", [h("b", author.reason_text), author.ended_by && ` (${author.ended_by})`]], ["Time", time(session.time_ms)],
      ["Client address", ofOperators(known(session.address))],
      ["Identities", ofOperators(known(author.logins?.join("; ") || (session.address && "anonymous")))],
      ["Server", session.server ?? known()], ["Timeout", session.timeout_ms ? timeout(session) : known()],
    ])),
    locks.length > 0 && card("Locks that went with it", table(["Lock or election", "State", "Token"],
      locks.map(({ lock, state, token, was_silent }) => [pathLink("locks", lock), ...(state === "holds" ? [["held", was_silent && silentHolder()], h("span.mono", `${token}`)] : ["waited", "–"])]))),
    others.length > 0 && card("Ephemerals that went with it", note(ephemerals({ ephemerals: others, ephemeral_count: others.length }, SINGLE_PATHS))),
    (session.has_hidden || session.has_more) && note("It had more ephemerals, which are hidden by ACLs or too many to show."),
  ];
}

async function liveOrEnded(id) {
  try {
    return await getConfirmedOrLocal("sessions", { identities: 1, id });
  } catch (error) {
    if (error.code !== "no_session") throw error;
    return getConfirmedOrLocal("sessions/ended", { id });
  }
}

export function open(page) {
  const id = page.path.slice(1);
  const after = page.query.get("after");
  const body = h("div.stack");
  const load = () => (id ? liveOrEnded(id) : getConfirmedOrLocal("sessions", { identities: 1, ...(after && { after }) }));
  const show = (answer) => (!id ? list(answer, after, page.query.has("internal")) : answer.sessions ? single(answer) : ended(answer));
  const refused = (error) => h("section.card", error.code === "no_session" ? empty("No such session", "It was closed, or it expired. The history has its end only if ephemerals that you may read went with it.") : refusal(error));
  page.live(body, load, show, refused);
  const field = searchBox("Open a live or ended session by its id");
  field.addEventListener("keydown", ({ key }) => key === "Enter" && field.value.trim() && navigate(href("sessions", `/${field.value.trim()}`)));
  return [h("div.bar", h("h1", id ? `Session ${id}` : "Sessions"), field), body];
}
