// Compares two values of a znode, for the editor and the history. Different values never look the same.

import { diff } from "./diff.js";
import { bytesOf, hexDump, indented, textOf } from "./format.js";

const NAMES = { "\r": "CR", "\n": "LF", "\t": "TAB", " ": "SPACE" };
// A space at the end of a line, what draws nothing or looks like a space, and the bracket that begins a name.
const INVISIBLE = / $|(?![\n ])[\p{C}\p{Z}\p{Default_Ignorable_Code_Point}\u2800⟨]/gmu;

const named = (character) => `⟨${NAMES[character] ?? `U+${character.codePointAt(0).toString(16).toUpperCase().padStart(4, "0")}`}⟩`;

/** Spell out the invisible characters of `text`, separate accents that look like composed ones, and a final newline that `other` lacks. */
function spelled(text, other) {
  const accents = (letter) => (letter === letter.normalize() ? letter : letter.replace(/\p{M}/gu, named));
  const visible = text.replace(INVISIBLE, named).replace(/\P{M}?\p{M}+/gu, accents);
  return other === undefined || other?.endsWith("\n") ? visible : visible.replace(/\n$/, named);
}

/** Return the kinds of white space around the tokens of a JSON text, which indenting it would hide. */
const spacing = (json) => [...new Set(`^${json}$`.replace(/"[^"\\]*(?:\\.[^"\\]*)*"/g, '"').match(/\^?\s+\$?/g))].sort().join();

/** Indent the texts if all are JSON, and that hides no difference between them. */
function indentedAlike(texts) {
  const forms = texts.map((text) => text && indented(text));
  const [old, fresh] = texts;
  const isAlike = () => !old || !fresh || (forms[0] !== forms[1] && spacing(old) === spacing(fresh));
  return forms.every((form, index) => form || !texts[index]) && isAlike() ? forms : texts;
}

/**
 * Return the lines of the diff of two values; see `diff`. A value is base64, null, or undefined if the znode does not exist.
 * If either is binary, both are compared in hex. With `indentsJson`, JSON is compared with one item on each line.
 */
export function compare(before, after, indentsJson = false) {
  const values = [before, after];
  if (before === after) return [];
  if (values.includes(null) && values.includes("")) return diff(...values.map((value) => (value === null ? "⟨null⟩" : "⟨empty⟩")));
  const texts = values.map((value) => value && textOf(bytesOf(value)));
  const isBinary = values.some((value, index) => value && texts[index] === null);
  const forms = isBinary ? values.map((value) => value && hexDump(bytesOf(value))) : indentsJson ? indentedAlike(texts) : texts;
  return diff(...forms.map((form, index) => (form === null ? "⟨null⟩" : isBinary || !form ? form : spelled(form, forms[1 - index]))));
}

/** Return a function that gives the diff of each of a list of changes. It keeps the last ones, so that a poll does not compute them again. */
export function changeDiffs() {
  let known = new Map();
  function difference({ kind, previous, current }) {
    const lines = compare(previous?.value_base64, current?.value_base64, true);
    return kind === "data_changed" && !lines.length ? [[" ", "(the same value was written again)"]] : lines;
  }
  return (changes) => {
    const keys = changes.map((change) => JSON.stringify([change.path, change.revision, change.kind, change.current?.stat, change.previous?.stat]));
    known = new Map(keys.map((key, index) => [key, known.get(key) ?? difference(changes[index])]));
    return keys.map((key) => known.get(key));
  };
}
