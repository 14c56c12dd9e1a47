// The page's frame: tabs, URL routing, connection state, sign-in, theme and keyboard shortcuts.

import { orderedText } from "./bidi.js";
import * as cluster from "./cluster.js";
import { Refused, get, identity, poll } from "./data.js";
import { h, href, refusal, update } from "./dom.js";
import { plural, time } from "./format.js";
import * as load from "./load.js";
import * as locks from "./locks.js";
import * as sessions from "./sessions.js";
import * as tenants from "./tenants.js";
import * as tree from "./tree.js";

// A tab is a module that exports `title` and `open(page)`; see `pageOf` for `page`.
const TABS = { cluster, tree, locks, sessions, tenants, load };

const byId = (id) => document.getElementById(id);
const state = { cluster: null, warnings: [], lostAt: null, stale: false };
let leaving = new AbortController();

function route() {
  leaving.abort();
  leaving = new AbortController();
  const [, name, encoded, query] = /^#?\/?([^/?]*)([^?]*)\??(.*)$/s.exec(location.hash);
  const current = Object.hasOwn(TABS, name) ? name : "cluster";
  const path = decoded(encoded).replace(/(.)\/+$/s, "$1");
  const links = Object.entries(TABS).map(([each, tab]) =>
    h("a", { href: href(each), "aria-current": each === current && "page" }, tab.title));
  update(byId("tabs"), links);
  document.title = [orderedText(path), TABS[current].title, "znoded"].filter(Boolean).join(" · ");
  state.stale = false;
  byId("view").replaceChildren(...TABS[current].open(pageOf(path, new URLSearchParams(query), leaving.signal)));
}

/** Build the `page` object for a tab: its path and query, and `signal`, which aborts when the user leaves the tab. */
function pageOf(path, query, signal) {
  return {
    path,
    query,
    signal,
    /** Return a `page` for a part of the tab, whose signal also aborts when `ended` does. */
    until: (ended) => pageOf(path, query, AbortSignal.any([signal, ended])),
    /** Poll `ask` and render each response into `target`; see `poll`. Returns a function that reloads. */
    live(target, ask, render, renderRefusal = refusal, idleMs = 0) {
      update(target, h("p.note", "Loading…"));
      const show = (answer) => {
        state.stale = answer.stale ?? state.stale;
        update(target, render(answer));
        showState();
      };
      const failed = (error) => {
        state.stale = !(error instanceof Refused); // no response: keep the old content, marked as stale
        if (error instanceof Refused) update(target, renderRefusal(error));
        showState();
      };
      return poll(signal, ask, show, failed, idleMs);
    },
  };
}

function decoded(text) {
  try {
    return decodeURIComponent(text);
  } catch {
    return text; // typed by hand, with a bare %
  }
}

function condition() {
  const view = state.cluster;
  if (state.lostAt) return ["Reconnecting", "bad", `This ${view?.proxy ? "proxy" : "member"} has not answered since ${time(state.lostAt)}. What you see may be out of date. Retrying.`];
  if (!view) return ["Connecting", ""];
  if (view.proxy?.fault) return [view.serving ? "Not serving" : "Starting", view.serving ? "bad" : "warn", `This proxy is not serving${view.proxy.cell ? ` cell ${view.proxy.cell}` : ""}: ${view.proxy.fault}. What you see may be out of date.`];
  if (!view.serving) return ["Starting", "warn", `This member is not serving yet: ${view.not_serving}`];
  if (view.fault) return ["Stalled", "bad", `This member is not serving: ${view.not_serving || view.fault}`];
  if (view.not_serving) return [view.not_serving.includes("no quorum in reach") ? "No quorum" : "Not serving", "bad", `This member is not serving: ${view.not_serving}. You see its local copy, which may be out of date: a lock may have another holder by now.`];
  if (state.stale) return ["Unconfirmed", "warn", "The last read timed out, or no quorum confirmed it. What you see may be out of date."];
  if (!view.writable && view.proxy) return ["No writes", "warn", "The upstream of this proxy refuses writes."];
  if (!view.writable) return ["Disk full", "warn", "This member refuses writes until there is free disk space."];
  const voters = cluster.membersOf(view).filter((member) => member.phase === "voter");
  const healthy = voters.filter((member) => member.connected && !member.blocks).length;
  if (voters.length && healthy <= Math.floor(voters.length / 2) + 1) return ["No redundancy", "warn", `This member sees ${healthy} of ${voters.length} voters in order. One more failure stops the cluster.`];
  const unfit = (view.cluster?.members ?? []).filter((member) => member.unfit);
  if (unfit.length) return ["Degraded", "warn", unfit.map((member) => `Member ${member.number} is unfit: ${member.unfit}.`).join(" ")];
  const [first, ...others] = state.warnings;
  if (first) return [plural(state.warnings.length, "warning"), "warn", `${first.kind}: ${first.message}.${others.length ? ` The Cluster tab has ${others.length} more.` : ""}`];
  return ["Live", "good"];
}

function showState() {
  const [label, tone, explanation] = condition();
  byId("status").className = `badge ${tone}`;
  update(byId("status"), label);
  Object.assign(byId("banner"), { hidden: !explanation, className: tone });
  update(byId("banner"), explanation);
  byId("view").classList.toggle("outdated", Boolean(state.lostAt));
  const view = state.cluster;
  if (view) update(byId("about"), `znoded ${view.version} · ${view.proxy ? `proxy ${view.proxy.name}${view.proxy.cell ? ` · cell ${view.proxy.cell}` : ""}` : view.standalone ? "standalone" : `member ${view.member}`}${view.edit_bytes ? "" : " · read-only"}`);
}

function watchCluster() {
  const show = (view) => {
    Object.assign(state, { cluster: view, lostAt: null });
    cluster.record(view);
    showIdentity(view);
    showState();
  };
  return poll(new AbortController().signal, () => get("ui/api/cluster"), show, () => {
    state.lostAt ??= Date.now();
    showState();
  });
}

/** Poll the cluster-wide report separately, so that a hung server does not delay this server's own state. */
function watchReport() {
  const show = (report) => {
    state.warnings = report?.warnings ?? [];
    cluster.recordReport(report);
    showState();
  };
  poll(new AbortController().signal, () => get("cluster", {}, null), show, () => show(null));
}

/** Show who is signed in (possibly by certificate or the browser's own login), and offer editing if it is enabled. */
function showIdentity({ identities = [], superuser, edit_bytes: maxBytes }) {
  const name = identities.length ? `${identities.join(", ")}${superuser ? " (superuser)" : ""}` : superuser ? "operator" : "";
  update(byId("identity"), h("span", { title: name }, identity.authorization ? `Sign out ${name}` : name || "Sign in"));
  identity.maxBytes = maxBytes;
  document.body.classList.toggle("editable", maxBytes > 0);
}

function setIdentity(authorization, view = {}) {
  identity.authorization = authorization;
  showIdentity(view);
  reloadCluster();
  route();
}

function setUpSignIn() {
  const dialog = byId("sign-in");
  const form = dialog.querySelector("form");
  byId("identity").addEventListener("click", () => (identity.authorization ? setIdentity(null) : dialog.showModal()));
  form.elements.cancel.addEventListener("click", () => dialog.close());
  dialog.addEventListener("close", () => {
    form.reset();
    update(byId("sign-in-error"));
  });
  form.addEventListener("submit", async (event) => {
    event.preventDefault();
    const [user, password] = [form.elements.user.value, form.elements.password.value];
    const basic = btoa(String.fromCharCode(...new TextEncoder().encode(`${user}:${password}`)));
    const authorization = user ? `Basic ${basic}` : `Bearer ${encodeURIComponent(password.trim())}`;
    try {
      setIdentity(authorization, await get("ui/api/cluster", {}, authorization));
      dialog.close();
    } catch (error) {
      update(byId("sign-in-error"), error instanceof Refused ? `Refused: ${error.message}.` : "This member does not answer.");
    }
  });
}

function setUpTheme() {
  const { dataset } = document.documentElement;
  const system = matchMedia("(prefers-color-scheme: dark)");
  const isDark = () => (dataset.theme ? dataset.theme === "dark" : system.matches);
  byId("theme").addEventListener("click", () => (dataset.theme = isDark() ? "light" : "dark"));
}

function setUpKeys() {
  const names = Object.keys(TABS);
  update(byId("keys"), h("kbd", "1"), "–", h("kbd", names.length), " tabs ", h("kbd", "/"), " filter ", h("kbd", "↑"), h("kbd", "↓"), h("kbd", "←"), h("kbd", "→"), " tree");
  document.addEventListener("keydown", (event) => {
    if (event.ctrlKey || event.metaKey || event.altKey || event.target.closest("input") || document.querySelector("dialog[open]")) return;
    if (event.key === "/") document.querySelector("main input[type=search]")?.focus();
    else if (names[event.key - 1]) location.hash = href(names[event.key - 1]);
    else return;
    event.preventDefault();
  });
}

setUpTheme();
setUpSignIn();
setUpKeys();
addEventListener("hashchange", route);
route();
const reloadCluster = watchCluster();
watchReport();
