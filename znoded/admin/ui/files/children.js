// The list of a znode's children. Only the rows in view are fetched and drawn, however many there are.

import { get } from "./data.js";
import { badge, empty, h, href, refusal, searchBox, update } from "./dom.js";
import { count, size } from "./format.js";

const ROW_PX = 32; // as .row in style.css
const TALLEST_PX = 8e6; // browsers cannot lay out much more; beyond it, scrolling skips rows
const MARGIN_ROWS = 80;

export const childOf = (path, name) => `${path === "/" ? "" : path}/${name}`;
export const parentOf = (path) => path.slice(0, path.lastIndexOf("/")) || "/";

// The filter and scroll position of recently opened lists, restored when the user returns.
const places = new Map();
const PLACES = 50;

/** Build the list of the children of `path`, with the child `selected` highlighted. */
export function childList(page, path, selected) {
  const place = places.get(path) ?? { filter: "", scrollTop: 0, first: 0, cursor: 0 };
  places.delete(path);
  places.set(path, place);
  if (places.size > PLACES) places.delete(places.keys().next().value);

  let answer = null;
  let requested = 0;
  const rows = h("div.rows");
  const spacer = h("div", rows);
  const total = h("span.muted");
  const box = h("div.list", { tabindex: 0, role: "listbox", "aria-label": `Children of ${path}`, onscroll: scrolled, onkeydown: pressed }, spacer);
  const filter = searchBox("Filter children", () => {
    Object.assign(place, { filter: filter.value, scrollTop: 0, first: 0, cursor: 0 });
    box.scrollTop = 0;
    reload();
  }, place.filter);
  filter.addEventListener("keydown", (event) => {
    if (!["ArrowDown", "Enter", "Escape"].includes(event.key)) return;
    event.preventDefault();
    box.focus();
  });

  const fitting = () => Math.floor(box.clientHeight / ROW_PX);
  const lastFirst = () => Math.max(answer.total - fitting(), 0);
  const range = () => box.scrollHeight - box.clientHeight;
  const childAt = (index) => answer.children[index - answer.offset];

  function row(index) {
    const child = childAt(index);
    if (!child) return h("div.row.muted", "…");
    const attributes = {
      id: `child-${index}`, role: "option", tabindex: -1, href: href("tree", childOf(path, child.name)), title: child.name,
      class: `row${index === place.cursor ? " cursor" : ""}`, "aria-selected": String(child.name === selected),
      "aria-posinset": index + 1, "aria-setsize": answer.total, onclick: () => (place.cursor = index),
    };
    const detail = child.children ? `${count(child.children)} ›` : size(child.bytes);
    return h("a", attributes, h("span.name", child.name), child.session && badge("ephemeral"),
      child.bytes === undefined ? badge("no access", "warn") : h("span.muted", detail));
  }

  function draw() {
    rows.style.top = `${place.scrollTop}px`;
    box.setAttribute("aria-activedescendant", `child-${place.cursor}`);
    if (!answer.total) return place.filter ? empty("No match", "No child has this text in its name.") : empty("No children", "");
    const length = Math.max(Math.min(fitting() + 1, answer.total - place.first), 0);
    return Array.from({ length }, (_, index) => row(place.first + index));
  }

  function scrolled() {
    if (!answer) return;
    place.scrollTop = box.scrollTop;
    place.first = range() > 0 ? Math.round((box.scrollTop / range()) * lastFirst()) : 0;
    update(rows, draw());
    if (Math.abs(Math.max(place.first - MARGIN_ROWS, 0) - requested) > MARGIN_ROWS / 2) reload();
  }

  function moveCursor(index) {
    place.cursor = Math.max(Math.min(index, answer.total - 1), 0);
    const first = Math.min(Math.max(place.first, place.cursor - fitting() + 1), place.cursor);
    box.scrollTop = lastFirst() && (first / lastFirst()) * range();
    scrolled();
  }

  function pressed(event) {
    if (event.altKey || event.ctrlKey || event.metaKey) return;
    const steps = { ArrowDown: 1, ArrowUp: -1, PageDown: fitting(), PageUp: -fitting(), End: Infinity, Home: -Infinity };
    if (event.key === "ArrowLeft") location.hash = href("tree", parentOf(path));
    else if (!answer?.total) return;
    else if (event.key === "Enter" || event.key === "ArrowRight") rows.querySelector(".cursor")?.click();
    else if (event.key in steps) {
      moveCursor(place.cursor + steps[event.key]);
    } else return;
    event.preventDefault();
  }

  function load() {
    requested = Math.max(place.first - MARGIN_ROWS, 0);
    return get("ui/api/children", { path, filter: place.filter, offset: requested, locate: selected ?? "" });
  }

  function show(fresh) {
    const isFirst = !answer;
    answer = fresh;
    update(total, count(answer.total));
    spacer.style.height = `${Math.min(answer.total * ROW_PX, TALLEST_PX)}px`;
    if (isFirst) box.scrollTop = place.scrollTop;
    if (isFirst && document.activeElement === document.body) box.focus({ preventScroll: true });
    Object.assign(place, { scrollTop: box.scrollTop, first: Math.min(place.first, lastFirst()) });
    place.cursor = Math.max(Math.min(place.cursor, answer.total - 1), 0);
    if (isFirst && selected) moveCursor(answer.place);
    return draw();
  }

  const reload = page.live(rows, load, show, (error) => {
    answer = null;
    spacer.style.height = rows.style.top = "0";
    update(total);
    return refusal(error);
  });
  const up = path !== "/" && h("a.up", { href: href("tree", parentOf(path)), "aria-label": "Up one level" }, "‹");
  return h("section.card.children", h("h2", up, h("a.name", { href: href("tree", path) }, path), total), filter, box);
}
