// Finds and marks the changed parts of a diff's lines.

import { orderedNode } from "./bidi.js";
import { h } from "./dom.js";
import { count } from "./format.js";

const LONG_LINE = 40; // characters, as are the next three
const ANCHOR = 16;
const CONTEXT = 80;
const MAX_UNCHANGED = 300;
const MAX_DEPTH = 8;
const MAX_CANDIDATES = 10;

const splitsCharacter = (text, index) => text.codePointAt(index - 1) > 0xffff;

/** Return the lengths of the common prefix and the common suffix of two texts. */
function equalEnds(old, fresh) {
  const shorter = Math.min(old.length, fresh.length);
  let [head, tail] = [0, 0];
  while (head < shorter && old[head] === fresh[head]) head++;
  if (splitsCharacter(old, head)) head--;
  while (head + tail < shorter && old.at(-1 - tail) === fresh.at(-1 - tail)) tail++;
  if (splitsCharacter(old, old.length - tail)) tail--;
  return [head, tail];
}

/** Return the offsets in both texts of a common substring, or null if a few probes find none. */
function anchor(old, fresh) {
  for (const share of [0.5, 0.25, 0.75]) {
    const at = Math.floor(old.length * share);
    const piece = old.slice(at, at + ANCHOR);
    const found = [fresh.indexOf(piece, at), fresh.lastIndexOf(piece, at)].filter((index) => index >= 0);
    const [nearest] = found.sort((a, b) => Math.abs(a - at) - Math.abs(b - at));
    if (found.length && piece.length === ANCHOR && piece.isWellFormed()) return [at, nearest];
  }
  return null;
}

/** Return the [start, end] in both texts of each difference. The texts begin at offsets `oldAt` and `freshAt` of their lines. */
function changes(old, fresh, oldAt = 0, freshAt = 0, depth = 0) {
  if (old === fresh) return [];
  const [head, tail] = equalEnds(old, fresh);
  [old, fresh] = [old, fresh].map((text) => text.slice(head, text.length - tail));
  [oldAt, freshAt] = [oldAt + head, freshAt + head];
  const shared = depth < MAX_DEPTH && anchor(old, fresh);
  if (!shared) return [{ removed: [oldAt, oldAt + old.length], added: [freshAt, freshAt + fresh.length] }];
  const [i, j] = shared;
  return [...changes(old.slice(0, i), fresh.slice(0, j), oldAt, freshAt, depth + 1),
    ...changes(old.slice(i), fresh.slice(j), oldAt + i, freshAt + j, depth + 1)];
}

/** Pair the removed and added lines of one block, the most alike first, and append the changed ranges to each pair that is long or much alike. */
function pairLines(block) {
  const [removed, added] = ["-", "+"].map((wanted) => block.filter(([sign]) => sign === wanted));
  const pairs = removed.flatMap((old, index) => added.slice(Math.max(index - MAX_CANDIDATES, 0), index + MAX_CANDIDATES).map((fresh) => {
    const [head, tail] = equalEnds(old[1], fresh[1]);
    return { old, fresh, likeness: head + tail };
  }));
  const paired = new Set();
  for (const { old, fresh, likeness } of pairs.sort((a, b) => b.likeness - a.likeness)) {
    if (paired.has(old) || paired.has(fresh)) continue;
    paired.add(old).add(fresh);
    const longer = Math.max(old[1].length, fresh[1].length);
    if (longer < LONG_LINE && likeness < longer / 2) continue;
    const found = changes(old[1], fresh[1]);
    old.push(found.map((change) => change.removed));
    fresh.push(found.map((change) => change.added));
  }
}

/** Append the changed ranges to the [sign, text] lines of a diff that pair with a removed or added line. */
export function addRanges(lines) {
  const blocks = [[]];
  for (const line of lines) {
    if (line[0] === " ") blocks.push([]);
    else blocks.at(-1).push(line);
  }
  blocks.forEach(pairLines);
}

/** Render an unchanged part of a line, eliding the middle of a long part so that the change stays in view. */
function shortened(text, from, to) {
  if (to - from <= MAX_UNCHANGED) return [orderedNode(text, from, to)];
  const [start, end] = [from + CONTEXT, to - CONTEXT].map((index) => (splitsCharacter(text, index) ? index + 1 : index));
  return [orderedNode(text, from, start), h("span.skipped", ` … ${count(end - start)} unchanged characters … `), orderedNode(text, end, to)];
}

/** Render a line with its changed ranges highlighted. */
export function markedLine(text, ranges) {
  const ends = [0, ...ranges.map(([, end]) => end)];
  const parts = ranges.flatMap(([start, end], index) => [...shortened(text, ends[index], start), h("mark", orderedNode(text, start, end))]);
  return [...parts, ...shortened(text, ends.at(-1), text.length)];
}
