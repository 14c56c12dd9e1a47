// The page's frame: tabs, URL routing, connection state, sign-in, theme and keyboard shortcuts.

import { orderedText } from "./bidi.js";
import * as cluster from "./cluster.js";
import { Refused, get, identity, poll } from "./data.js";
import { h, href, update } from "./dom.js";
import { plural, time } from "./format.js";
import { isPaused, isUnconfirmed, keepLive } from "./live.js";
import * as load from "./load.js";
import * as locks from "./locks.js";
import { otherPages } from "./others.js";
import * as sessions from "./sessions.js";
import * as tenants from "./tenants.js";
import * as tree from "./tree.js";

// A tab is a module that exports `title` and `open(page)`; see `pageOf` for `page`.
const TABS = { cluster, tree, locks, sessions, tenants, load };

const byId = (id) => document.getElementById(id);
// `refused` is the server's refusal to show this caller anything. `rights` is the last view that showed what the sign-in gives.
const state = { cluster: null, directory: null, warnings: [], lostAt: null, refused: null, rights: null, wasSignedIn: false };
let leaving = new AbortController();
let routed = { hash: null, tab: null };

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
  if (current !== routed.tab) scrollTo(0, 0);
  routed = { hash: location.hash, tab: current };
  byId("view").replaceChildren(...TABS[current].open(pageOf(path, new URLSearchParams(query), leaving.signal)));
  showState();
}

/** Fail at once while the server wants a sign-in: some routes would answer by opening the browser's own prompt. */
const unlessRefused = (ask) => () => (state.refused?.needsSignIn ? Promise.reject(state.refused) : ask());

/** Build the `page` object for a tab: its path and query, and `signal`, which aborts when the user leaves the tab. */
function pageOf(path, query, signal) {
  return {
    path,
    query,
    signal,
    /** Return a `page` for a part of the tab, whose signal also aborts when `ended` does. */
    until: (ended) => pageOf(path, query, AbortSignal.any([signal, ended])),
    /** Poll `ask` and render each response into `target`; see `keepLive`. Returns a function that reloads. */
    live: (target, ask, render, renderRefusal, idleMs) => keepLive(signal, target, unlessRefused(ask), render, showState, { renderRefusal, idleMs }),
    /** As `live`, but pause while text in `target` is selected, so that a command stays put while it is copied. */
    liveUnlessSelected: (target, ask, render, renderRefusal) => keepLive(signal, target, unlessRefused(ask), render, showState, { renderRefusal, pausesForSelection: true }),
  };
}

function decoded(text) {
  try {
    return decodeURIComponent(text);
  } catch {
    return text; // typed by hand, with a bare %
  }
}

const button = (label, onclick) => h("button", { type: "button", onclick }, label);
const signInButton = (label) => button(label, () => byId("sign-in").showModal());

function lost(view) {
  const hasCertificate = view?.identities?.some((each) => each.startsWith("x509:"));
  return [`This ${view?.proxy ? "proxy" : view?.standalone ? "server" : "member"} has not answered since ${time(state.lostAt)}. What you see may be out of date. Retrying.`,
    hasCertificate && " If it is running, your certificate may have expired or been revoked.", view && otherPages(view, state.directory)].flat();
}

/** Return [label, tone, explanation] if the user has to sign in, or else null. */
function signInCondition() {
  const refusal = state.refused?.needsSignIn && state.refused.message;
  const why = identity.ended ?? (state.wasSignedIn && refusal);
  if (!why) return refusal ? ["Not signed in", "bad", [`Sign in to use this page: ${refusal}. `, signInButton("Sign in")]] : null;
  return ["Signed out", "bad", [`Your sign-in is no longer valid: ${why}. Please sign in again. `, signInButton("Sign in again"), !refusal && button("Continue without", () => setIdentity(null))]];
}

const paused = () => ["Paused", "accent", ["The list is paused while text in it is selected, and is out of date. ", button("Resume", () => getSelection().empty())]];

function condition() {
  const view = state.cluster;
  if (state.lostAt) return ["Reconnecting", "bad", lost(view)];
  if (state.refused) return state.refused.needsSignIn ? null : ["Refused", "bad", `The server refuses this page: ${state.refused.message}.`];
  if (!view) return ["Connecting", ""];
  if (view.proxy?.fault) return [view.serving ? "Not serving" : "Starting", view.serving ? "bad" : "warn", `This proxy is not serving${view.proxy.cell ? ` cell ${view.proxy.cell}` : ""}: ${view.proxy.fault}. What you see may be out of date.`];
  if (!view.serving) return ["Starting", "warn", `This member is not serving yet: ${view.not_serving}`];
  if (view.fault) return ["Stalled", "bad", `This member is not serving: ${view.not_serving || view.fault}`];
  if (view.not_serving) return [view.not_serving.includes("no quorum in reach") ? "No quorum" : "Not serving", "bad", `This member is not serving: ${view.not_serving}. You see its local copy, which may be out of date: a lock may have another holder by now.`];
  if (isUnconfirmed()) return ["Unconfirmed", "warn", "The last read timed out, or no quorum confirmed it. What you see may be out of date."];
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
  const conditions = [condition(), signInCondition(), isPaused() && paused()].filter(Boolean);
  const [label, tone] = conditions.find(([, each]) => each === "bad") ?? conditions.at(-1);
  // The attribute keeps `update` from reusing the buttons of one state for another.
  const explanations = conditions.filter(([, , explanation]) => explanation).map(([each, , explanation]) => h("div", { "data-state": each }, explanation));
  byId("status").className = `badge ${tone}`;
  update(byId("status"), label);
  Object.assign(byId("banner"), { hidden: !explanations.length, className: tone });
  update(byId("banner"), explanations);
  byId("view").classList.toggle("outdated", Boolean(state.lostAt));
  const view = state.cluster;
  if (view) update(byId("about"), `znoded ${view.version} · ${view.proxy ? `proxy ${view.proxy.name}${view.proxy.cell ? ` · cell ${view.proxy.cell}` : ""}` : view.standalone ? "standalone" : `member ${view.member}`}${view.edit_bytes ? "" : " · read-only"}`);
}

/** A password that was changed or removed is not refused, as in ZooKeeper: it only gives fewer identities than before. */
function hasLostRights({ superuser, identities = [] }) {
  const before = state.rights;
  return before?.superuser ? !superuser : before?.identities?.some((each) => !identities.includes(each));
}

/** Forget credentials that are no longer valid. The tab stays as it is, so that nothing that the user types is lost. */
function endSignIn(why) {
  Object.assign(identity, { authorization: null, ended: why });
  state.rights = null;
  showIdentity({ edit_bytes: identity.maxBytes });
  reloadCluster();
}

function watchCluster() {
  const show = (view) => {
    Object.assign(state, { cluster: view, lostAt: null, refused: null, wasSignedIn: view.superuser || view.identities?.length > 0 });
    cluster.record(view);
    showIdentity(view);
    if (identity.authorization && view.serving) { // a proxy learns the users only when it starts to serve
      if (hasLostRights(view)) endSignIn("the password was changed, or the user has lost its rights");
      else state.rights = view;
    }
    showState();
  };
  const failed = (error) => {
    const refused = error instanceof Refused ? error : null;
    Object.assign(state, { refused, lostAt: refused ? null : (state.lostAt ?? Date.now()) });
    cluster.recordFailure(error);
    if (refused?.needsSignIn && identity.authorization) endSignIn(refused.message);
    showState();
  };
  return poll(new AbortController().signal, () => get("ui/api/cluster"), show, failed);
}

/** Poll the cluster-wide report and the members' addresses separately, so that a hung server does not delay this server's own state. */
function watchReport() {
  const show = (report) => {
    state.warnings = report?.warnings ?? [];
    cluster.recordReport(report);
    showState();
  };
  const remember = (directory) => directory.members.length && (state.directory = directory); // a server that restarts knows none at first
  poll(new AbortController().signal, unlessRefused(() => get("cluster")), show, () => show(null));
  poll(new AbortController().signal, unlessRefused(() => get("cluster/listeners")), remember, () => {});
}

/** Show who is signed in (possibly by certificate or the browser's own login), and offer editing if it is enabled. */
function showIdentity({ identities = [], superuser, edit_bytes: maxBytes }) {
  const name = identities.length ? `${identities.join(", ")}${superuser ? " (superuser)" : ""}` : superuser ? "operator" : "";
  update(byId("identity"), h("span", { title: name }, identity.authorization ? `Sign out ${name}` : name || "Sign in"));
  identity.maxBytes = maxBytes;
  document.body.classList.toggle("editable", maxBytes > 0);
}

function setIdentity(authorization, view = {}) {
  Object.assign(identity, { authorization, ended: null });
  Object.assign(state, { rights: authorization && view, refused: null, wasSignedIn: false });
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
      update(byId("sign-in-error"), error instanceof Refused ? `Refused: ${error.message}.` : error.message);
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
  // A key may come before the hashchange event of the key before it, and belongs to the new tab.
  addEventListener("keydown", () => routed.hash === location.hash || route(), { capture: true });
  addEventListener("keydown", (event) => {
    if (event.ctrlKey || event.metaKey || event.altKey || event.defaultPrevented || event.target.closest("input") || document.querySelector("dialog[open]")) return;
    const filter = document.querySelector("main input[type=search]");
    if (event.key === "/") filter?.focus(), filter?.select();
    else if (names[event.key - 1]) location.hash = href(names[event.key - 1]);
    else return;
    event.preventDefault();
  });
}

setUpTheme();
setUpSignIn();
setUpKeys();
addEventListener("hashchange", (event) => (event.isTrusted && routed.hash === location.hash) || route()); // see `navigate` for untrusted ones
route();
const reloadCluster = watchCluster();
watchReport();
