// The Tree tab: the children on one side, and the selected znode, its history or its subtree on the other.

import { changes } from "./changes.js";
import { childrenCard, forgetPlaces, parentOf } from "./children.js";
import { get } from "./data.js";
import { badge, card, facts, h, href, navigate, note, refusal, table } from "./dom.js";
import { openEditor } from "./editor.js";
import { bytesOf, count, hexDump, permissions, readable, size, textOf, time } from "./format.js";
import { history } from "./history.js";
import { sizes } from "./sizes.js";

export const title = "Tree";

const ROLES = { 1: "reader", 15: "writer", 31: "admin" }; // by their permissions
const SHOWN_CHARACTERS = 200000;
const MARGIN_PX = 8;
const OTHER_VIEWS = { history, changes, sizes };

const absolute = (text) => text.replace(/^[\s\p{Cf}]*\/+|^/u, "/");
const trimmed = (text) => absolute(text.replace(/^[\s\p{Cf}]+|[\s\p{Cf}]+$/gu, ""));

/** Return the path that the user means by `text`. White space around it came with a paste, unless a znode has it in its name. */
async function meantPath(text) {
  const path = absolute(text);
  const exists = () => get("ui/api/znode", { path }).then(() => true, (error) => error.code === "no_auth");
  return path === trimmed(text) || (await exists()) ? path : trimmed(text);
}

function breadcrumbs(page, path) {
  const names = path.split("/").filter(Boolean);
  const links = names.map((name, index) =>
    [index > 0 && h("span.muted", "/"), h("a", { href: href("tree", `/${names.slice(0, index + 1).join("/")}`) }, name)]);
  const input = h("input", { placeholder: "Go to path", "aria-label": "Go to path" });
  const go = async (event) => {
    event.preventDefault();
    const target = await meantPath(input.value);
    if (page.signal.aborted) return;
    forgetPlaces();
    navigate(href("tree", target));
  };
  const hint = path !== trimmed(path) && h("span.warn-text", "This path ends with white space. ", h("a", { href: href("tree", trimmed(path)) }, "Open it without"));
  return h("div.bar", h("h1.mono.crumbs", h("a", { href: href("tree", "/"), "aria-label": "Root" }, "/"), links), hint, h("form", { onsubmit: go }, input));
}

function formatted(value, view) {
  if (view === "hex") return { kind: "Hex", text: hexDump(bytesOf(value)) };
  const text = view === "raw" ? textOf(bytesOf(value)) : null;
  return text === null ? readable(value) : { kind: "Text", text };
}

function rolesCard({ path, own, holders }) {
  const rows = holders?.map(({ scheme, id, perms }) => [h("span.mono", `${scheme}:${id}`), ROLES[perms]]);
  return card(["Roles", h("span.muted", "needed in addition to the ACL")], facts([["Set at", h("span.mono", path)], ["Your role", own]]),
    rows ? table(["Identity", "Role"], rows) : note("Only the tenant's admins see who else has a role."));
}

function details(znode, { kind, text }, path, edit) {
  const button = (label, action, obstacle) => h("button", { type: "button", disabled: Boolean(obstacle), title: obstacle, onclick: () => edit(action) }, label);
  const buttons = h("span.actions.edit", button("Edit", "Edit", path === "/zookeeper/config" && "Use znoded members"),
    button("New child", "Create", znode.session && "An ephemeral cannot have children"),
    button("Delete", "Delete", znode.children > 0 && "Delete its children first, or use znoded rm -r"));
  const acl = znode.acl.map(({ scheme, id, perms }) =>
    [h("span.mono", `${scheme}:${id}`), permissions(perms).join(", ") || "none"]);
  return [
    card(["Value ", text && badge(kind), h("span.muted", size(znode.bytes)), buttons],
      text ? h("pre.value", { tabindex: 0 }, text.slice(0, SHOWN_CHARACTERS)) : note(`The value is empty${znode.is_null ? " (null)" : ""}.`),
      text.length > SHOWN_CHARACTERS && note(`Only the first ${count(SHOWN_CHARACTERS)} characters are shown.`)),
    card("Stat", facts([
      ["Created", time(znode.ctime)], ["Modified", time(znode.mtime)], ["Children", count(znode.children)],
      ["czxid", znode.czxid], ["mzxid", znode.mzxid], ["pzxid", znode.pzxid],
      ["Version", znode.version], ["Child version", znode.cversion], ["ACL version", znode.aversion],
      znode.session && ["Ephemeral owner", h("a.mono", { href: href("sessions", `/${znode.session}`) }, znode.session)],
      znode.session && /\d{10}$/.test(path) && ["Queue", h("a", { href: href("locks", parentOf(path)) }, "Show as a lock")],
    ])),
    card("ACL", table(["Identity", "Permissions"], acl)),
    znode.roles && rolesCard(znode.roles),
  ];
}

export function open(page) {
  const path = page.path || "/";
  const view = page.query.get("view") ?? "value";
  const side = childrenCard(page);
  const body = h("div.stack");
  const views = Object.entries({ value: "Value", raw: "Raw", hex: "Hex", history: "History", changes: "Subtree changes", sizes: "Sizes" }).map(([name, label]) =>
    h("a", { href: `${href("tree", path)}?view=${name}`, "aria-current": name === view && "page" }, label));
  const pane = h("div.stack", h("nav.views", { "aria-label": "Views" }, views));

  /** In a narrow window the znode is below the list, so scroll to it. */
  function reveal() {
    const isBelow = pane.offsetLeft === side.card.offsetLeft;
    if (isBelow && !document.activeElement.closest("input")) scrollTo(0, pane.offsetTop - document.getElementById("banner").offsetHeight - MARGIN_PX);
  }
  if (page.query.has("view")) queueMicrotask(reveal);

  // A znode without children is shown among its siblings.
  let listed = null;
  function list(hasChildren) {
    const wanted = hasChildren ? path : parentOf(path);
    if (listed === wanted || listed === path) return;
    if (!listed && !hasChildren && !page.query.has("view")) reveal();
    listed = wanted;
    side.list(wanted, wanted === path ? null : path.split("/").at(-1));
  }

  let value = { mzxid: "" };
  let shown; // the displayed znode with its full value. Button listeners outlive a refresh, so they read this.
  const show = (znode) => {
    shown = { ...znode, value: znode.value ?? shown.value };
    list(znode.children > 0);
    if (znode.value !== null) value = { mzxid: znode.mzxid, ...formatted(znode.value, view) };
    return details(znode, value, path, (action) => openEditor(action, path, shown));
  };
  const refused = (error) => {
    list(false);
    return h("section.card", refusal(error));
  };
  page.live(body, () => get("ui/api/znode", { path, have: value.mzxid }), show, refused);
  pane.append(Object.hasOwn(OTHER_VIEWS, view) ? OTHER_VIEWS[view](page, path) : body);
  return [breadcrumbs(page, path), h("div.split", side.card, pane)];
}
