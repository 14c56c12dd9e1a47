// The list of a znode's children. Only the rows in view are fetched and drawn, however many there are.

import { get } from "./data.js";
import { badge, empty, h, href, refusal, searchBox, update } from "./dom.js";
import { count, size } from "./format.js";

const ROW_PX = 32; // as .row in style.css
const TALLEST_PX = 8e6; // browsers cannot lay out much more; beyond it, scrolling skips rows
const MARGIN_ROWS = 80;

export const childOf = (path, name) => `${path === "/" ? "" : path}/${name}`;
export const parentOf = (path) => path.slice(0, path.lastIndexOf("/")) || "/";

// The filter, scroll position and cursor of recently opened lists, restored when the user returns.
// `cursor` is an index. `name` is the child there, which the cursor follows; it is null until that row is loaded.
const places = new Map();
const PLACES = 50;
const START = { filter: "", scrollTop: 0, first: 0, cursor: 0, name: null };

export const forgetPlaces = () => places.clear();
const folded = (text) => text.normalize("NFKC").toUpperCase();

const KEYS = ["ArrowDown", "ArrowUp", "PageDown", "PageUp", "End", "Home", "ArrowLeft", "ArrowRight", "Enter"];
const LEAVE_FILTER = ["ArrowDown", "Enter", "Escape"];
// Keys wait here until the rows that they act on are loaded, even those of the next list.
const keys = [];
// The URL fragment that is being opened, until its list appears.
let opening = null;

/** Keep a key for the list. A `/` and the text after it wait too if they follow other keys, since those may open another list. */
function enqueue(event) {
  const isText = (event.key === "/" && keys.length > 0) || (keys.includes("/") && (event.key.length === 1 || event.key === "Backspace"));
  if (event.altKey || event.ctrlKey || event.metaKey || !(isText || KEYS.includes(event.key))) return;
  event.preventDefault();
  if (!(event.repeat && keys.length)) keys.push(event.key);
}

/**
 * Build the card for a list of children, and return it with `list(path, selected)`, which fills it.
 * Its filter and its keys work at once, also before it is known whose children to list.
 */
export function childrenCard(page) {
  opening = location.hash;
  page.signal.addEventListener("abort", () => {
    if (opening !== location.hash) keys.length = 0; // the user went elsewhere, and not by one of these keys
  });
  let typed = null; // the filter's text, if it was typed before there was a list
  const filter = searchBox("Filter children", () => (typed = filter.value));
  const card = h("section.card.children", h("h2", "Children"), filter, h("div.list", h("p.note", "Loading…")));
  document.addEventListener("keydown", (event) => event.target === document.body && opening && enqueue(event), { signal: page.signal });
  filter.addEventListener("keydown", (event) => {
    if (!LEAVE_FILTER.includes(event.key)) return;
    event.preventDefault();
    event.stopPropagation();
    if (opening) filter.blur();
    else card.lastChild.focus();
  });

  let listing = null;
  function list(path, selected) {
    const text = listing ? null : typed;
    listing?.abort();
    listing = new AbortController();
    const [heading, box] = childList(page.until(listing.signal), path, selected, filter, text);
    card.firstChild.replaceWith(heading);
    card.lastChild.replaceWith(box);
  }
  return { card, list };
}

/** Build the heading and the list of the children of `path`, with the child `selected` highlighted. */
function childList(page, path, selected, filter, typed) {
  const place = places.get(path) ?? { ...START };
  if (selected && !folded(selected).includes(folded(place.filter))) Object.assign(place, START);
  place.name = selected || place.name;
  if (typed !== null) Object.assign(place, START, { filter: typed });
  else filter.value = place.filter;
  if (typed === null && document.activeElement === filter) filter.select(); // what is typed next replaces the remembered text
  places.delete(path);
  places.set(path, place);
  if (places.size > PLACES) places.delete(places.keys().next().value);

  let answer = null;
  let requested = 0;
  let awaitsRows = false;
  const rows = h("div.rows");
  const spacer = h("div", rows);
  const total = h("span.muted");
  const box = h("div.list", { tabindex: 0, role: "listbox", "aria-label": `Children of ${path}`, onscroll: scrolled, onkeydown: pressed }, spacer);
  filter.addEventListener("input", () => {
    keys.length = 0;
    applyFilter();
  }, { signal: page.signal });

  function applyFilter() {
    Object.assign(place, START, { filter: filter.value });
    box.scrollTop = 0;
    reload();
  }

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
      "aria-posinset": index + 1, "aria-setsize": answer.total, onclick: () => Object.assign(place, { cursor: index, name: child.name }),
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
    if (Math.abs(Math.max(place.first - MARGIN_ROWS, 0) - requested) <= MARGIN_ROWS / 2) return;
    awaitsRows = true;
    reload();
  }

  function setCursor(index) {
    place.cursor = Math.max(Math.min(index, answer.total - 1), 0);
    place.name = childAt(place.cursor)?.name ?? null;
  }

  function revealCursor() {
    const first = Math.min(Math.max(place.first, place.cursor - fitting() + 1), place.cursor);
    box.scrollTop = lastFirst() && (first / lastFirst()) * range();
    scrolled();
  }

  function pressed(event) {
    enqueue(event);
    runKeys();
  }

  function open(target) {
    const before = location.hash;
    location.hash = href("tree", target);
    if (location.hash !== before) opening = location.hash;
  }

  /** Do to the filter what the browser would have done with a key that had to wait. */
  function type(key) {
    if (LEAVE_FILTER.includes(key)) return box.focus();
    if (KEYS.includes(key)) return;
    const kept = filter.value.slice(0, filter.selectionStart);
    filter.value = key === "Backspace" ? kept.slice(0, -1) : kept + key;
    applyFilter();
  }

  /** Carry out the waiting keys, up to the first that needs rows which are not here yet. */
  function runKeys() {
    const steps = { ArrowDown: 1, ArrowUp: -1, PageDown: fitting(), PageUp: -fitting(), End: Infinity, Home: -Infinity };
    for (; keys.length && !opening; keys.shift()) {
      if (document.activeElement === filter) type(keys[0]);
      else if (keys[0] === "/") filter.focus(), filter.select();
      else if (keys[0] === "ArrowLeft") open(parentOf(path));
      else if (!answer || !KEYS.includes(keys[0])) continue;
      else if (answer.filter !== place.filter) return;
      else if (keys[0] in steps) {
        setCursor(place.cursor + steps[keys[0]]);
        revealCursor();
      } else if (place.name !== null) open(childOf(path, place.name));
      else if (awaitsRows) return;
    }
  }

  async function load() {
    requested = Math.max(place.first - MARGIN_ROWS, 0);
    const query = { path, filter: place.filter, offset: requested, locate: place.name ?? "" };
    return { ...query, ...(await get("ui/api/children", query)) };
  }

  /** Find the cursor's child in a new response. If it was deleted, the cursor goes to the next one. */
  function followName() {
    const index = answer.children.findIndex((child) => child.name === place.name);
    if (index >= 0) setCursor(answer.offset + index);
    else if (answer.locate !== place.name) setCursor(place.cursor);
    else if (childAt(answer.place) || answer.place === answer.total) setCursor(answer.place);
    else place.cursor = answer.place;
  }

  function show(fresh) {
    const isFirst = !answer;
    const wasInView = place.cursor >= place.first && place.cursor < place.first + fitting();
    const oldCursor = place.cursor;
    [answer, awaitsRows] = [fresh, false];
    update(total, answer.filter ? `${count(answer.total)} of ${count(answer.unfiltered)}` : count(answer.total));
    spacer.style.height = `${Math.min(answer.total * ROW_PX, TALLEST_PX)}px`;
    if (isFirst) box.scrollTop = place.scrollTop;
    Object.assign(place, { scrollTop: box.scrollTop, first: Math.min(place.first, lastFirst()) });
    followName();
    if ((isFirst && selected) || (wasInView && place.cursor !== oldCursor)) revealCursor();
    if (isFirst) takeKeys();
    runKeys();
    return draw();
  }

  function takeKeys() {
    if (document.activeElement === document.body) box.focus({ preventScroll: true });
    opening = null;
  }

  const reload = page.live(rows, load, show, (error) => {
    answer = null;
    spacer.style.height = rows.style.top = "0";
    update(total);
    if (opening) takeKeys();
    runKeys();
    return refusal(error);
  });
  const up = path !== "/" && h("a.up", { href: href("tree", parentOf(path)), "aria-label": "Up one level" }, "‹");
  return [h("h2", up, h("a.name", { href: href("tree", path) }, path), total), box];
}
