// Keeps the parts of a tab up to date, and knows which of them are not.

import { Refused, poll } from "./data.js";
import { h, refusal, update } from "./dom.js";

const parts = new Set();

/** Return whether the last read for any part of the tab got no answer, or no quorum's confirmation. */
export const isUnconfirmed = () => [...parts].some((part) => part.isStale);

/** Return whether any part of the tab holds back newer content because of a selection. */
export const isPaused = () => [...parts].some((part) => part.isPaused);

const hasSelection = (element) => !getSelection().isCollapsed && element.contains(getSelection().anchorNode);

/**
 * Poll `ask` until `signal` aborts, render each response into `target`, and call `changed`. Returns a function that reloads.
 * With `pausesForSelection`, the content stays put while text in it is selected. See `poll` for `idleMs`.
 */
export function keepLive(signal, target, ask, render, changed, { renderRefusal = refusal, idleMs = 0, pausesForSelection = false }) {
  const part = { isStale: false, isPaused: false };
  let hasContent = false;
  parts.add(part);
  signal.addEventListener("abort", () => parts.delete(part));
  update(target, h("p.note", "Loading…"));

  function show(answer) {
    const fresh = h("div", {}, render(answer));
    const isSame = () => fresh.childNodes.length === target.childNodes.length && [...fresh.childNodes].every((node, index) => node.isEqualNode(target.childNodes[index]));
    part.isStale = Boolean(answer.stale);
    part.isPaused = pausesForSelection && hasContent && hasSelection(target) && !isSame();
    if (!part.isPaused) update(target, [...fresh.childNodes]);
    hasContent = true;
    changed();
  }

  function failed(error) {
    part.isStale = !(error instanceof Refused); // no response: keep the old content, marked as stale
    if (!part.isStale || !hasContent) {
      update(target, renderRefusal(error));
      hasContent = part.isPaused = false;
    }
    changed();
  }

  const reload = poll(signal, ask, show, failed, idleMs);
  document.addEventListener("selectionchange", () => part.isPaused && !hasSelection(target) && reload(), { signal });
  return reload;
}
