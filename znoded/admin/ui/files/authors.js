// Describes a change in the history lists: its kind, its ACLs, its author, and the command that undoes it.

import { badge, h, href, note } from "./dom.js";
import { permissions } from "./format.js";

const KINDS = { created: ["created", "good"], deleted: ["deleted", "bad"], data_changed: ["changed", "accent"] };
const CAUSES = {
  client: "a client", api: "a client of the HTTP API",
  ttl: "the end of a TTL", container: "the removal of an empty container", lock_delay: "the end of a lock-delay",
  zookeeper: "a client of ZooKeeper", server: "the cluster",
};
const SESSION_ENDS = ["close", "expiry"];
const ABOUT_EPHEMERALS = [...SESSION_ENDS, "lock_delay"];

export const silentHolder = () => h("div.muted", "Its client was already silent at the grant, and may never have known.");

export const kindBadge = ({ kind }) => badge(...(KINDS[kind] ?? [kind.replace("acl_", "ACL "), "warn"]));

/** Return [label, content] for the ACL before and after a change of the ACL, and nothing for other changes. */
export function bothAcls({ kind, previous, current }) {
  const entry = ({ scheme, id, perms }) => h("div", h("span.mono", `${scheme}:${id}`), ` ${permissions(perms).join(", ") || "none"}`);
  const shown = (state) => h("div.acl", state?.acl?.map(entry) ?? h("span.muted", "hidden from you, or not kept"));
  return kind === "acl_changed" ? [["ACL before", shown(previous)], ["ACL after", shown(current)]] : [];
}

function causeText({ cause, reason_text: reason, ended_by: by }) {
  if (!SESSION_ENDS.includes(cause)) return CAUSES[cause] ?? cause;
  return `the end of a session${reason ? `: ${reason}` : ""}${by ? ` (${by})` : ""}`;
}

export function author({ author: known }) {
  if (!known) return h("span.muted", "an unknown author");
  const logins = (known.logins ?? []).map((login) => h("div.mono", login));
  const { address, session } = known;
  const origin = (address || session) && h("div.muted", {}, address, address && session && " · ", session && h("a", { href: href("sessions", `/${session}`) }, session));
  return [!(known.cause === "client" && logins.length) && h("div", causeText(known)), logins, origin].flat();
}

export const revertNote = () => note("znoded revert lists all that it would change, and asks first. Add your --profile or --hosts.");

export const authorsNote = (changes) => changes.some((change) => change.author && !("session" in change.author))
  && note("Only operators see the login, address and session behind a change.");

/** Quote a word for a POSIX shell, using printf for unprintable characters. */
function quoted(word) {
  if (/^[\w@%+=:,./-]+$/.test(word)) return word;
  const octal = (text) => [...new TextEncoder().encode(text)].map((byte) => `\\${byte.toString(8).padStart(3, "0")}`).join("");
  const parts = word.split(/((?:(?! )[\p{C}\p{Z}])+)/u);
  return parts.map((part, index) => (index % 2 ? `"$(printf '${octal(part)}')"` : part && `'${part.replaceAll("'", "'\\''")}'`)).join("");
}

/**
 * Show the command that reverts `path` to just before revision `first`, and what else it undoes.
 * Returns null for ephemerals and /zookeeper, which revert skips.
 */
export function revertCommand(change, path, first = change.revision) {
  const isEphemeral = (change.current ?? change.previous)?.stat.ephemeral_owner || ABOUT_EPHEMERALS.includes(change.author?.cause);
  if (isEphemeral || /^\/zookeeper(\/|$)/.test(path)) return null;
  const [option, others] = change.all_existed === false
    ? [" --deleted-only", "Also brings back every other znode deleted here since."]
    : ["", "Also undoes every other change since, of this znode and of all below it."];
  return h("div", h("code.command", `znoded revert ${quoted(path)} `, h("span.option", `--to ${BigInt(first) - 1n}${option}`)), h("div.caveat", others));
}
