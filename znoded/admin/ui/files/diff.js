// A line diff: the longest common subsequence, after the equal lines at both ends are set aside.

import { h, note } from "./dom.js";
import { count } from "./format.js";
import { addRanges, markedLine } from "./marks.js";

const SHOWN_LINES = 500;
const LINE_CLASSES = { "+": "added", "-": "removed" };
const MOST_CELLS = 1e6; // above this table size, match lines only within LOOKAHEAD lines
const LOOKAHEAD = 200;
const CONTEXT = 2;

function middle(old, fresh) {
  const marked = (mark, lines) => lines.map((line) => [mark, line]);
  const isLarge = old.length * fresh.length > MOST_CELLS;
  const common = isLarge ? [] : Array.from({ length: old.length + 1 }, () => new Uint16Array(fresh.length + 1));
  const distance = (lines, at, line) => lines.slice(at, at + LOOKAHEAD).indexOf(line) + 1 || Infinity;
  for (let i = common.length - 2; i >= 0; i--) {
    for (let j = fresh.length - 1; j >= 0; j--) {
      common[i][j] = old[i] === fresh[j] ? common[i + 1][j + 1] + 1 : Math.max(common[i + 1][j], common[i][j + 1]);
    }
  }
  // With all removed lines first, those of a long block would leave no room for the added ones.
  const alternates = (i, j) => (isLarge ? distance(old, i, fresh[j]) === distance(fresh, j, old[i]) : old.length > SHOWN_LINES / 2 && common[i + 1][j + 1] === common[i][j]);
  const lines = [];
  let [i, j] = [0, 0];
  while (i < old.length && j < fresh.length) {
    if (old[i] === fresh[j]) lines.push([" ", old[i++]]), j++;
    else if (alternates(i, j)) lines.push(["-", old[i++]], ["+", fresh[j++]]);
    else if (isLarge ? distance(old, i, fresh[j]) < distance(fresh, j, old[i]) : common[i + 1][j] >= common[i][j + 1]) lines.push(["-", old[i++]]);
    else lines.push(["+", fresh[j++]]);
  }
  return [...lines, ...marked("-", old.slice(i)), ...marked("+", fresh.slice(j))];
}

/** Diff two texts into [mark (" ", "-", "+"), text, changed ranges]. Equal lines far from any change collapse to "…". */
export function diff(before, after) {
  const [old, fresh] = [before, after].map((text) => (text ? text.split("\n") : []));
  const shorter = Math.min(old.length, fresh.length);
  let [head, tail] = [0, 0];
  while (head < shorter && old[head] === fresh[head]) head++;
  while (head + tail < shorter && old.at(-1 - tail) === fresh.at(-1 - tail)) tail++;
  const same = (lines) => lines.map((line) => [" ", line]);
  const changed = middle(old.slice(head, old.length - tail), fresh.slice(head, fresh.length - tail));
  const lines = [...same(old.slice(0, head)), ...changed, ...same(old.slice(old.length - tail))];
  const isNear = lines.map((_, index) => lines.slice(Math.max(index - CONTEXT, 0), index + CONTEXT + 1).some(([mark]) => mark !== " "));
  const near = lines.flatMap((line, index) => (isNear[index] ? [line] : !index || isNear[index - 1] ? [[" ", "…"]] : []));
  addRanges(near.slice(0, SHOWN_LINES));
  return near;
}

function lineView([mark, line, ranges]) {
  return h("div", { class: LINE_CLASSES[mark] }, `${mark} `, ranges || mark === " " ? markedLine(line, ranges ?? []) : line);
}

export function diffView(lines) {
  const shown = lines.slice(0, SHOWN_LINES).map(lineView);
  return [shown.length > 0 && h("pre.diff", { tabindex: 0 }, shown),
    lines.length > shown.length && note(`${count(lines.length - shown.length)} more lines are not shown.`)];
}
