// The Load tab: the busiest paths and clients of the whole cluster. The servers record them only during a measurement.

import { getConfirmedOrLocal } from "./data.js";
import { badge, card, empty, h, href, note, refusal, sortLinks, table } from "./dom.js";
import { plural, rounded, size } from "./format.js";

export const title = "Load";

const INTERVAL_MS = 2000;
// Rates are averages over this many measurements, since a single one misses the paths that are used less often.
const WINDOW = 6;
const MAX_AGE_MS = 60000; // measuring pauses while the page is hidden
const ROWS = 20;
const MEASURED_ROWS = 100; // a row may be among the busiest of the window, but not of each measurement
const COUNTS = ["reads", "writes", "bytes", "events"];
const ORDERS = { all: "Busiest", reads: "Reads", writes: "Writes", bytes: "Bytes", events: "Watch events" };
const RATES = ["Reads/s", "Writes/s", "Bytes/s", "Events/s"];
const muted = (text) => h("span.muted", text);

function rates(row, seconds) {
  const perSecond = (number) => rounded(number / seconds);
  return [perSecond(row.reads), perSecond(row.writes), size(Math.round(row.bytes / seconds)), perSecond(row.events)];
}

const sum = (rows) => ({ ...rows.at(-1), ...Object.fromEntries(COUNTS.map((name) => [name, rows.reduce((total, row) => total + row[name], 0)])) });

/** Add up responses of GET /load into one of the same form. */
function combined(answers) {
  const latest = answers.at(-1);
  const all = (list) => answers.flatMap((answer) => answer[list] ?? []);
  const busy = (row) => row.reads + row.writes + row.events;
  const top = (list, keyOf) => [...Map.groupBy(all(list), keyOf)].sort(([a], [b]) => a.localeCompare(b)).map(([, rows]) => sum(rows))
    .sort((a, b) => b[latest.sort] - a[latest.sort] || busy(b) - busy(a)).slice(0, ROWS);
  const byProcess = Map.groupBy(all("processes"), (row) => row.name);
  return {
    ...latest,
    interval_ms: answers.length * INTERVAL_MS,
    total: sum(all("total")),
    hidden: all("hidden").length > 0 && sum(all("hidden")),
    paths: top("paths", (row) => row.path),
    clients: top("clients", (row) => JSON.stringify([row.session, row.login, row.address, row.process])),
    processes: latest.processes.map((row) => sum(byProcess.get(row.name))),
  };
}

/** Link to a path in the Tree tab. If a name has the wildcard `*`, link to its parent. */
const foldedLink = (path) => h("a.mono", { href: href("tree", path.replace(/\/[^/]*\*.*$/s, "") || "/") }, path);

function client({ session, login, address, process }) {
  return [
    session ? h("a.mono", { href: href("sessions", `/${session}`) }, session) : muted("no session"),
    login ? h("span.mono", login) : muted("–"), address ? h("span.mono", address) : muted("–"), process,
  ];
}

function overview(answer) {
  if (answer.path_hidden) return h("section.card", empty("Hidden", "This path does not exist, or you may not read it. An operator can see its load."));
  const of = (row) => rates(row, answer.interval_ms / 1000);
  const silent = answer.processes.filter((each) => each.error);
  const paths = answer.paths.map((row) => [foldedLink(row.path), ...of(row)]);
  if (answer.hidden) paths.push([muted("Paths that you may not read"), ...of(answer.hidden)]);
  return [
    h("div.tiles", of(answer.total).map((value, index) => h("section.card.tile", muted(RATES[index]), h("strong", value)))),
    silent.length > 0 && card(badge(`The load of ${plural(silent.length, "server")} is missing`, "warn"),
      note(silent.map((each) => h("div", `${each.name}: ${each.error}`)))),
    card("Paths", paths.length ? table(["Path", ...RATES], paths) : empty("No requests", `No client used a path in the last ${answer.interval_ms / 1000} s.`)),
    answer.clients.length > 0 && card("Clients", table(["Session", "Login", "Address", "Server", ...RATES], answer.clients.map((row) => [...client(row), ...of(row)]))),
    card("Servers", table(["Server", ...RATES], answer.processes.filter((each) => !each.error).map((row) => [row.name, ...of(row)]))),
    note(`Estimated from samples over the last ${answer.interval_ms / 1000} s. A * stands for many names, such as sequential ones.`),
  ];
}

export function open(page) {
  const path = page.path || "/";
  const sort = Object.hasOwn(ORDERS, page.query.get("sort")) ? page.query.get("sort") : "all";
  const body = h("div.stack");
  const load = () => getConfirmedOrLocal("load", { path, sort, limit: MEASURED_ROWS, interval_ms: INTERVAL_MS });
  let recent = [];
  function render(answer) {
    recent = [...recent.filter((each) => Date.now() - each.at < MAX_AGE_MS), { ...answer, at: Date.now() }].slice(-WINDOW);
    return overview(combined(recent));
  }
  page.live(body, load, render, (error) => h("section.card", refusal(error)), INTERVAL_MS);
  const heading = h("h1", "Load", path !== "/" && [" below ", h("span.mono", path)]);
  return [h("div.bar", heading, sortLinks(ORDERS, sort, (order) => `${href("load", page.path)}?sort=${order}`)), body];
}
