// Numbers, times and values as text.

export const count = (number) => number.toLocaleString("en-US");
export const plural = (number, noun) => `${count(number)} ${noun}${number === 1 ? "" : "s"}`;
export const rounded = (number) => count(Number(number.toPrecision(3)));
export const latency = (seconds) => (seconds >= 1 ? `${rounded(seconds)} s` : `${rounded(seconds * 1000)} ms`);
export const permissions = (bits) => ["read", "write", "create", "delete", "admin"].filter((_, bit) => bits & (1 << bit));

/** Local time in ISO order, with its offset from UTC. */
export function time(ms) {
  const date = new Date(ms);
  const minutes = -date.getTimezoneOffset();
  const offset = [Math.floor(Math.abs(minutes) / 60), Math.abs(minutes) % 60].map((each) => `${each}`.padStart(2, "0"));
  return `${date.toLocaleString("sv-SE")}${minutes < 0 ? "-" : "+"}${offset.join(":")}`;
}

export function size(bytes) {
  const power = Math.min(Math.floor(Math.log2(bytes || 1) / 10), 4);
  return power ? `${rounded(bytes / 1024 ** power)} ${"KMGT"[power - 1]}iB` : `${bytes} B`;
}

export function duration(ms) {
  const seconds = Math.max(Math.floor(ms / 1000), 0);
  if (seconds < 120) return `${seconds} s`;
  if (seconds < 7200) return `${Math.floor(seconds / 60)} min`;
  return seconds < 172800 ? `${Math.floor(seconds / 3600)} h` : `${Math.floor(seconds / 86400)} days`;
}

export const bytesOf = (base64) => Uint8Array.from(atob(base64), (character) => character.charCodeAt(0));

/** The bytes as text, or null if they are not printable UTF-8. */
export function textOf(bytes) {
  try {
    const text = new TextDecoder("utf-8", { fatal: true, ignoreBOM: true }).decode(bytes);
    return /[\0-\x08\x0e-\x1f]/.test(text) ? null : text;
  } catch {
    return null;
  }
}

export function hexDump(bytes) {
  const lines = [];
  for (let offset = 0; offset < bytes.length; offset += 16) {
    const row = [...bytes.subarray(offset, offset + 16)];
    const hex = row.map((byte) => byte.toString(16).padStart(2, "0")).join(" ");
    const text = row.map((byte) => (byte > 31 && byte < 127 ? String.fromCharCode(byte) : ".")).join("");
    lines.push(`${offset.toString(16).padStart(6, "0")}  ${hex.padEnd(47)}  ${text}`);
  }
  return lines.join("\n");
}

/** Indent a JSON object or array, or return null for other text. Tokens are copied as they are: parsing would round large numbers. */
export function indented(text) {
  try {
    if (typeof JSON.parse(text) !== "object") return null;
  } catch {
    return null;
  }
  let depth = 0;
  const line = () => `\n${"  ".repeat(Math.min(depth, 20))}`;
  return text.replace(/"[^"\\]*(?:\\.[^"\\]*)*"|\{\s*\}|\[\s*\]|[{}[\],:]|\s+/g, (token) => {
    if (token === "{" || token === "[") return depth++, token + line();
    if (token === "}" || token === "]") return depth--, line() + token;
    return token === "," ? token + line() : token === ":" ? ": " : token.trim();
  });
}

function jsonError(text) {
  if (text.startsWith("\ufeff")) return "it begins with a byte order mark";
  try {
    JSON.parse(text);
    return null;
  } catch (error) {
    return error.message;
  }
}

/** Return the JSON error in `after` if `before` was a JSON object, array or string; else null. Numbers are exempt: 1.2 may become 1.2.1. */
export function brokenJson(before, after) {
  const [old, fresh] = [textOf(before) ?? "", textOf(after)];
  const body = (text) => (old.startsWith("\ufeff") ? text.replace(/^\ufeff/, "") : text);
  if (!/^\s*[{["]/.test(old) || jsonError(body(old))) return null;
  return fresh === null ? "it has a control character, or is not UTF-8" : jsonError(body(fresh));
}

/** A value in its most readable form: {kind, text}. */
export function readable(base64) {
  const bytes = bytesOf(base64);
  const text = textOf(bytes);
  if (text === null) return { kind: "Binary", text: hexDump(bytes) };
  const json = indented(text);
  return json === null ? { kind: "Text", text } : { kind: "JSON", text: json };
}
