// Keeps text with Hebrew, Arabic or another right-to-left script in its stored order.
//
// A browser lets such text reverse the digits and punctuation next to it, so that /a/NAME/12 looks like /a/12/NAME, and a
// JSON key swaps places with its value. A left-to-right mark after each phrase stops that; the phrase itself reads as usual.

const LETTER = "[\u0590-\u08ff\u200f\ufb1d-\ufdff\ufe70-\ufefc\u{10800}-\u{10fff}\u{1e800}-\u{1efff}]";
const WITHIN_PHRASE = "[ \\d'_\u200c\u200d-]|[,.!?] ";
const LOOKAHEAD = 16;
// Matches the last letter of a phrase, or captures a character that overrides the direction of what follows.
const TURNS = new RegExp(`${LETTER}(?!(?:${WITHIN_PHRASE}){0,${LOOKAHEAD}}${LETTER})|([\u202a-\u202e\u2066-\u2069])`, "gu");

const span = (className, textContent = "") => Object.assign(document.createElement("span"), { className, textContent });

export const hasRightToLeft = (text) => text.search(TURNS) >= 0;

/** Return `text` with the marks as characters, for a tooltip or the window's title. */
export const orderedText = (text) => text.replace(TURNS, (letter, override) => (override ? "" : `${letter}\u200e`));

/**
 * Return a node with `text` from `start` to `end`. A phrase may go on in the node of the next part.
 * The style sheet draws the marks, so that copied text is exact.
 */
export function orderedNode(text, start = 0, end = text.length) {
  const part = text.slice(start, end);
  if (!hasRightToLeft(part)) return new Text(part);
  const node = span("");
  let done = 0;
  for (const { 0: found, 1: override, index } of text.slice(start, end + 2 * (LOOKAHEAD + 1)).matchAll(TURNS)) {
    if (index >= part.length) break;
    node.append(part.slice(done, index) + (override ? "" : found), override ? span("override", override) : span("phrase-end"));
    done = index + found.length;
  }
  node.append(part.slice(done));
  return node;
}
