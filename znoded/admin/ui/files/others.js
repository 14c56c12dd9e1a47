// The other members' pages, for when the server of this one stops answering. They are found while it still does.

import { h } from "./dom.js";

const isLoopback = (host) => /^(localhost|127\.[\d.]+|\[?::1\]?)$/.test(host);
const isWildcard = (host) => ["", "0.0.0.0", "::"].includes(host);
const bracketed = (host) => (host.includes(":") ? `[${host}]` : host);
const hostOf = (address) => address.replace(/:\d+$/, "").replace(/^\[(.*)\]$/, "$1");

/** Link to the open tab at a member, which is an entry of GET /cluster/listeners; or say why this browser cannot get there. */
function pageAt({ names, listeners = {} }, ownNames) {
  const scheme = ["https", "http"].find((each) => listeners[each]);
  const [bound, port] = listeners[scheme] ?? [];
  const name = names.find((each) => !isWildcard(each) && !isLoopback(each));
  const unknown = `the address of its page is not known${name ? ` (it runs on ${name})` : ""}`;
  if (!scheme) return unknown;
  const isOnThisMachine = !name || ownNames.includes(name);
  if (isLoopback(bound) && !(isOnThisMachine && isLoopback(location.hostname))) {
    const tunnel = `ssh -L ${port}:${bracketed(bound)}:${port} ${name ?? hostOf(location.hostname)}`;
    return ["its page is only on loopback, so it needs a tunnel: ", h("code", tunnel)];
  }
  const host = isWildcard(bound) ? (name ?? hostOf(location.hostname)) : bound;
  const address = URL.canParse(`${scheme}://${bracketed(host)}:${port}`) && new URL(`${scheme}://${bracketed(host)}:${port}`);
  // Without a leader, a server guesses that a member which it never reached has its own ports.
  return address && address.origin !== location.origin ? h("a", { href: `${address}${location.hash}` }, `${address}`) : unknown;
}

/** List the other members with their pages. `view` and `directory` are the last responses of ui/api/cluster and /cluster/listeners. */
export function otherPages(view, directory) {
  if (view.standalone) return h("div", "This is a standalone server, so there is no other member.");
  const configured = (view.cluster?.members ?? []).map(({ number, peer }) => ({ member: number, names: [hostOf(peer)] }));
  // A standalone server does not know its own name, but its proxy does.
  const named = (entry) => (entry.names.length ? entry : { ...entry, names: (view.proxy?.upstreams ?? []).map(hostOf) });
  const members = new Map([...configured, ...(directory?.members ?? [])].map((entry) => [entry.member, named(entry)]));
  members.delete(view.member);
  if (!members.size) return h("div", "No other member's page is known.");
  const rows = [...members].sort(([a], [b]) => a - b).map(([number, entry]) => h("li", `Member ${number}: `, pageAt(entry, directory?.names ?? [])));
  return [h("div", "Continue at a member's page:"), h("ul", rows)];
}
