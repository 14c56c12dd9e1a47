// The Sessions tab: the sessions of the cluster, or one with its ephemerals.

import { getConfirmedOrLocal } from "./data.js";
import { card, empty, facts, h, href, note, pathLink, refusal, table } from "./dom.js";
import { count, plural, rounded } from "./format.js";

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

export function open(page) {
  const id = page.path.slice(1);
  const after = page.query.get("after");
  const body = h("div.stack");
  const query = { identities: 1, ...(id ? { id } : after && { after }) };
  const refused = (error) => h("section.card", error.code === "no_session" ? empty("No such session", "It was closed, or it expired.") : refusal(error));
  page.live(body, () => getConfirmedOrLocal("sessions", query), (answer) => (id ? single(answer) : list(answer, after, page.query.has("internal"))), refused);
  return [h("div.bar", h("h1", id ? `Session ${id}` : "Sessions")), body];
}
