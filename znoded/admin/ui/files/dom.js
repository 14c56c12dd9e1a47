// DOM helpers. Every string becomes a text node or an attribute value, never markup.

import { orderedNode, orderedText } from "./bidi.js";

function build(element, attributes, children) {
  for (const [name, value] of Object.entries(attributes)) {
    if (name.startsWith("on")) element.addEventListener(name.slice(2), value);
    else if (value !== false && value != null) element.setAttribute(name, name === "title" ? orderedText(value) : value);
  }
  const shown = children.flat(2).filter((child) => child != null && child !== false);
  element.append(...shown.map((child) => (typeof child === "string" ? orderedNode(child) : child)));
  return element;
}

/** Create an element, as in h("td.mono", {title: "x"}, "text"). The attributes are optional. */
export function h(selector, ...children) {
  const [tag, ...classes] = selector.split(".");
  const attributes = children[0]?.constructor === Object ? children.shift() : {};
  return build(document.createElement(tag), { class: classes.join(" ") || null, ...attributes }, children);
}

export function svg(tag, attributes, ...children) {
  return build(document.createElementNS("http://www.w3.org/2000/svg", tag), attributes, children);
}

/** Make `parent` hold `children`, touching only what differs, so that focus and selected text survive an update. */
export function update(parent, ...children) {
  patch(parent, h("div", {}, ...children));
}

function patch(old, fresh) {
  const wanted = [...fresh.childNodes];
  while (old.childNodes.length > wanted.length) old.lastChild.remove();
  wanted.forEach((node, index) => {
    const present = old.childNodes[index];
    if (!present) old.append(node);
    else if (present.isEqualNode(node)) return;
    else if (present.cloneNode().isEqualNode(node.cloneNode())) patch(present, node);
    else present.replaceWith(node);
  });
}

/** Return the URL fragment that opens `path` in `tab`. */
export const href = (tab, path = "") => `#/${tab}${path.split("/").map(encodeURIComponent).join("/")}`;

/** Open the URL fragment `hash`, or load it again if it is open. */
export function navigate(hash) {
  if (hash === location.hash) dispatchEvent(new Event("hashchange"));
  else location.hash = hash;
}

export const pathLink = (tab, path) => h("a.mono", { href: href(tab, path) }, path);
export const badge = (text, tone = "") => h("span", { class: `badge ${tone}` }, text);
export const card = (title, ...content) => h("section.card", h("h2", title), ...content);
export const empty = (title, text) => h("div.empty", h("strong", title), h("p", text));
export const note = (text) => h("div.note", text);

export function table(columns, rows) {
  const head = h("thead", h("tr", columns.map((name) => h("th", { scope: "col" }, name))));
  return h("div.scroll", h("table", head, h("tbody", rows.map((cells) => h("tr", cells.map((cell, index) => h("td", { "data-label": columns[index] }, cell)))))));
}

export function facts(pairs) {
  return h("dl.facts", pairs.filter(Boolean).map(([name, value]) => h("div", h("dt", name), h("dd", value))));
}

/** Build the "Sort by" links. `orders` maps the name of each sort order to its label. */
export function sortLinks(orders, current, hrefOf) {
  const links = Object.entries(orders).map(([name, label]) => h("a", { href: hrefOf(name), "aria-current": name === current && "true" }, label));
  return h("nav.views", { "aria-label": "Sort by" }, h("span.muted", "Sort by"), links);
}

/** Render an error response in place of the requested data. */
export function refusal(error) {
  if (error.needsSignIn) return empty("Sign in to see this", `Refused: ${error.message}.`);
  if (error.code === "no_auth") return empty("Not allowed", "The ACL does not let you read this znode. Sign in as a user that it names.");
  if (error.code === "no_such_key") return empty("No such znode", "It does not exist now. It appears here when it is created.");
  return empty("Not available", error.advice ? `${error.message}. ${error.advice}` : error.message);
}

export function searchBox(label, changed = null, value = "") {
  return h("input", { type: "search", placeholder: label, "aria-label": label, value, oninput: changed });
}
