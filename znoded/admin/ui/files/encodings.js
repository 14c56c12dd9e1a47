// The encodings in which a value can be edited. A text box turns each line end into LF, so not all of them fit every value.

import { textOf } from "./format.js";

function fromHex(text) {
  if (text.replace(/[0-9a-f]{2}|\s/gi, "")) throw new Error("Hex needs two digits, 0-9 or a-f, for each byte.");
  return Uint8Array.from(text.match(/\S\S/g) ?? [], (pair) => parseInt(pair, 16));
}

const utf8 = (text) => new TextEncoder().encode(text);
const toLines = (bytes) => (textOf(bytes) ?? "").replace(/\r\n?/g, "\n");
const toHex = (bytes) => Array.from(bytes, (byte, index) => byte.toString(16).padStart(2, "0") + (index % 16 === 15 ? "\n" : " ")).join("").trim();
export const base64Of = (bytes) => btoa(Array.from(bytes, (byte) => String.fromCharCode(byte)).join(""));

export const ENCODINGS = {
  Text: { show: toLines, parse: utf8 },
  "Text with CRLF": { show: toLines, parse: (text) => utf8(text.replaceAll("\n", "\r\n")) },
  Hex: { show: toHex, parse: fromHex },
};

/** Return whether `bytes` survive a round trip through the encoding `name`. */
export const fits = (name, bytes) => name === "Hex" || base64Of(ENCODINGS[name].parse(toLines(bytes))) === base64Of(bytes);
