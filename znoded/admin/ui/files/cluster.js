// The Cluster tab: members, proxies, sizes, and charts of what was measured since the page was opened.

import { SPANS_S, chart } from "./chart.js";
import { Refused } from "./data.js";
import { badge, card, empty, h, note, refusal, table, update } from "./dom.js";
import { count, duration, latency, plural, rounded, size } from "./format.js";

export const title = "Cluster";

const KEPT_MS = SPANS_S.at(-1) * 1000;
const GAP_MS = 15000;
const SHOWN_PROXIES = 200;
let samples = [];
let latest = null;
let failure = null; // why `latest` is out of date, if it is
let report = null;
let redraw = () => {};

function percentile(counts, bounds, rank) {
  let remaining = rank * counts.reduce((sum, each) => sum + each);
  for (const [index, each] of counts.entries()) {
    const low = bounds[index - 1] ?? 0;
    if (each && remaining <= each) return low + (((bounds[index] ?? low) - low) * remaining) / each;
    remaining -= each;
  }
  return null;
}

/** Record a response of `ui/api/cluster`. app.js calls this whichever tab is open, so that the charts have no gaps. */
export function record(view) {
  const elapsed = view.uptime_ms - latest?.uptime_ms; // NaN or negative around a restart
  if (elapsed > 0) {
    const at = Date.now();
    const sample = { at, afterGap: at - samples.at(-1)?.at > GAP_MS };
    for (const [name, counts] of Object.entries(view.histograms)) {
      const added = counts.map((each, index) => Math.max(each - latest.histograms[name][index], 0));
      const rate = (1000 * added.reduce((sum, each) => sum + each)) / elapsed;
      sample[name] = { rate, p99: percentile(added, view.bounds_s, 0.99) };
    }
    samples = [...samples.filter((each) => at - each.at < KEPT_MS), sample];
  }
  [latest, failure] = [view, null];
  redraw();
}

/** Record that `ui/api/cluster` failed. Until the next response, nobody is shown as the leader or as connected. */
export function recordFailure(error) {
  failure = error;
  redraw();
}

/** Record a response of GET /cluster, or null if the request failed. */
export function recordReport(answer) {
  report = answer;
  redraw();
}

const unknown = () => h("span.muted", "unknown");

function warnings() {
  return card("Warnings", report.warnings.map(({ kind, message }) => note([badge(kind, "warn"), ` ${message}`])));
}

/** Return this server's list of members, merged with the last cluster-wide report if that is from the same term. */
export function membersOf(view) {
  return (view.cluster?.members ?? []).map((member) => {
    const reported = report?.term === view.cluster.term && report.members.find((each) => each.raft_id === member.raft_id);
    if (!reported) return member;
    return {
      ...member,
      lag_entries: member.lag_entries ?? reported.lag_entries,
      blocks: [member.blocks || reported.blocks, reported.not_serving && `not serving: ${reported.not_serving}`].filter(Boolean).join("; "),
      client: member.client || [...reported.client_addresses, ...reported.secure_client_addresses].join(", "),
      metrics: report.servers.find((each) => each.name === `member ${member.number}`)?.metrics,
    };
  });
}

function members(view) {
  const listed = membersOf(view);
  const more = [];
  if (listed.some((member) => member.zone)) more.push(["Zone", (member) => member.zone || null]);
  if (new Set(listed.flatMap((member) => member.priority ?? [])).size > 1) more.push(["Priority", (member) => member.priority]);
  for (const [heading, key] of [["Connections", "num_alive_connections"], ["Watches", "watch_count"]]) {
    if (listed.some((member) => member.metrics)) more.push([heading, ({ metrics }) => (metrics?.[key] === undefined ? null : count(metrics[key]))]);
  }
  const rows = listed.map((member) => {
    const isSelf = member.number === view.member;
    const leads = member.leads && view.has_leader;
    const role = member.phase === "voter" ? "follower" : member.phase;
    const name = [h("b", `Member ${member.number}`), isSelf && h("span.muted", " (this one)")];
    const state = failure ? [badge(member.phase), isSelf ? badge("no answer", "bad") : unknown()] : [
      leads ? badge("leader", "accent") : badge(view.has_leader ? role : member.phase),
      [member.connected ? badge("connected", "good") : badge("unreachable", "bad"), member.blocks && member.blocks !== "not connected" && ` ${member.blocks}`,
        ...(member.unfit ? [" ", badge("unfit", "warn"), ` ${member.unfit}`] : [])],
    ];
    return [
      name, ...state,
      ...more.map(([, valueOf]) => valueOf(member) ?? h("span.muted", "–")),
      failure || member.lag_entries === null ? h("span.muted", "–") : `${count(member.lag_entries)} entries`,
      h("span.mono", member.client),
      h("span.mono", member.peer),
    ];
  });
  return card("Members", table(["Member", "Role", "State", ...more.map(([heading]) => heading), "Lag", "Client address", "Peer address"], rows),
    view.cluster.error && note(view.cluster.error));
}

function upstreams({ proxy }) {
  const state = (address) => (failure ? unknown() : address === proxy.upstream ? badge("in use", "good") : h("span.muted", "not in use"));
  return card("Upstreams", table(["Address", "State"], proxy.upstreams.map((address) => [h("span.mono", address), state(address)])),
    note("For the members and all proxies of the cluster, open this page at a member."));
}

function cells({ proxy }) {
  const known = (cell, text) => (cell.cluster ? text : h("span.muted", "–"));
  const rows = proxy.cells.map((cell) => [
    cell.name === proxy.cell ? [h("b", cell.name), h("span.muted", " (shown here)")] : h("a", { href: `../${cell.name}/` }, cell.name),
    failure ? unknown() : cell.fault ? [badge("not served", "bad"), ` ${cell.fault}`] : badge("served", "good"),
    known(cell, latency(cell.lag_ms / 1000)), known(cell, count(cell.tenants)), known(cell, count(cell.znodes)), count(cell.connections),
  ]);
  return card("Cells", table(["Cell", "State", "Lag", "Tenants", "Znodes", "Connections"], rows));
}

function proxies(view) {
  const upstream = (proxy) => proxy.via || (proxy.member === null ? `This ${view.proxy ? "proxy" : "server"}` : `Member ${proxy.member}`);
  const rows = view.proxies.slice(0, SHOWN_PROXIES).map((proxy) => [
    h("b", proxy.name), upstream(proxy), count(proxy.connections), latency(proxy.lag_ms / 1000), h("span.mono", proxy.address), proxy.version,
  ]);
  const rest = view.proxies.length - rows.length;
  return card("Proxies", table(["Proxy", "Upstream", "Connections", "Lag", "Address", "Version"], rows),
    rest > 0 && note(`${count(rest)} more are not shown; znoded status lists all.`));
}

function firstTile(view) {
  const { proxy } = view;
  if (proxy) return ["Mode", "Proxy", failure ? "no answer" : proxy.upstream ? `lag ${latency(proxy.lag_ms / 1000)}, ${plural(proxy.changes, "upstream change")}` : "no upstream"];
  if (view.standalone) return ["Mode", "Standalone", "one member, no failover"];
  if (failure) return ["Leader", "Unknown", "this member does not answer"];
  return ["Leader", view.has_leader ? `Member ${view.cluster.leader}` : "None", `term ${view.cluster.term ?? "unknown"}, ${plural(view.leader_changes, "change")}`];
}

const here = (view) => `at this ${view.proxy ? "proxy" : "member"}`;

function tiles(view) {
  const limit = view.keyspace_limit_bytes ? ` of ${size(view.keyspace_limit_bytes)}` : "";
  return h("div.tiles", [
    firstTile(view),
    ["Znodes", count(view.znodes), size(view.keyspace_bytes) + limit],
    ["Sessions", count(view.sessions), `${plural(view.connections, "connection")} here`],
    ["Watches", count(view.watches), here(view)],
    ["Revision", view.revision, `up ${duration(view.uptime_ms)}`],
  ].map(([name, value, detail]) => h("div.card.tile", h("span.muted", name), h("strong", value), h("span.muted", detail))));
}

function render(view) {
  if (failure instanceof Refused || (failure && !view?.serving)) return h("section.card", refusal(failure));
  if (!view) return note("Loading…");
  if (!view.serving && view.proxy) return [view.proxy.cells && cells(view), upstreams(view)];
  if (!view.serving) return h("section.card", empty("Starting", "Members and charts appear when this member serves."));
  return [!failure && report?.warnings.length > 0 && warnings(), view.proxy?.cells && cells(view), tiles(view), view.proxy ? upstreams(view) : !view.standalone && members(view), !failure && view.proxies.length > 0 && proxies(view), h("div.charts",
    chart(`Requests per second ${here(view)}`, samples, { reads: (s) => s.reads.rate, writes: (s) => s.writes.rate }, rounded, 10),
    chart("Request latency, p99", samples, { reads: (s) => s.reads.p99, writes: (s) => s.writes.p99 }, latency, 0.001),
    !view.proxy && chart("Log latency, p99", samples, { commit: (s) => s.commits.p99, fsync: (s) => s.fsyncs.p99 }, latency, 0.001))];
}

export function open(page) {
  const body = h("div.stack");
  redraw = () => page.signal.aborted || update(body, render(latest));
  redraw();
  return [body];
}
