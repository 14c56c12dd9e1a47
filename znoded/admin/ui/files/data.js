// Requests to the member, and polling.

import { adviceFor, withoutOptions } from "./advice.js";

const TIMEOUT_MS = 10000;
const WRITE_TIMEOUT_MS = 30000;
const INTERVAL_MS = 1000;
const SLOWEST_MS = 10000;
// After a slow response, polling waits this multiple of its duration, so that open pages cannot keep a member busy.
const BACKOFF = 5;
const NO_ANSWER = "The server does not answer.";

// `ended` says why the last sign-in is no longer valid, until the user signs in again or goes on without.
export const identity = { authorization: null, maxBytes: 0, ended: null };

/** The member answered with an error. Any other exception of `get` means that it did not answer. */
export class Refused extends Error {
  constructor(status, { error, code }) {
    super(withoutOptions(error?.message ?? error ?? `HTTP status ${status}`));
    Object.assign(this, { status, code: error?.code ?? code });
    this.advice = adviceFor(this.code, error?.action);
    this.needsSignIn = status === 401 || this.code === "auth_failed";
  }
}

/** A write got no result, so it may or may not be committed. */
export class Unanswered extends Error {}

async function request(route, query, authorization, signal, body) {
  const response = await fetch(body ? route : `${route}?${new URLSearchParams(query)}`, {
    ...(body && { method: "POST", body, referrerPolicy: "same-origin" }), // with no-referrer, Origin may be null
    headers: { ...(authorization && { authorization }), ...(body && { "content-type": "application/json" }) },
    cache: "no-store",
    signal,
  }).catch(() => Promise.reject(new Error(NO_ANSWER)));
  if (response.ok) return response;
  const refused = new Refused(response.status, await response.json().catch(() => ({})));
  const isFromGateway = !refused.code && refused.status >= 500;
  throw isFromGateway ? new Error(NO_ANSWER) : refused;
}

export async function get(route, query = {}, authorization = identity.authorization, signal = AbortSignal.timeout(TIMEOUT_MS)) {
  const response = await request(route, query, authorization, signal);
  return JSON.parse(await response.text(), keepLargeIntegers);
}

/** Run an HTTP API op if its znode still has this mzxid (0: the znode must not exist). Returns whether the op ran. */
export async function write(op, mzxid) {
  const compare = `{"key": ${JSON.stringify(op.key)}, "target": "mod_revision", "is": "=", "number": ${mzxid}}`; // built as text, to avoid rounding
  const body = `{"compare": [${compare}], "then": [${JSON.stringify(op)}]}`;
  try {
    const response = await request("ui/api/txn", {}, identity.authorization, AbortSignal.timeout(WRITE_TIMEOUT_MS), body);
    return (await response.json()).succeeded;
  } catch (error) {
    if (error instanceof Refused && error.code !== "outcome_unknown") throw error;
    throw new Unanswered("No result came, so the write may or may not be committed. Try again: it is never applied twice.");
  }
}

/** Fetch a route that streams progress lines before its result. The timeout applies to silence, not to the total time. */
export async function getAfterProgress(route, query, signal, onProgress) {
  const silent = new AbortController();
  const watch = () => setTimeout(() => silent.abort(), TIMEOUT_MS);
  let timer = watch();
  try {
    const response = await request(route, query, identity.authorization, AbortSignal.any([signal, silent.signal]));
    const reader = response.body.pipeThrough(new TextDecoderStream()).getReader();
    let [rest, answer] = ["", null];
    for (let part = await reader.read(); !part.done; part = await reader.read()) {
      clearTimeout(timer);
      timer = watch();
      const lines = (rest + part.value).split("\n");
      rest = lines.pop();
      for (const line of lines.map((text) => JSON.parse(text))) "progress" in line ? onProgress(line.progress) : (answer = line);
    }
    if (!answer) throw new Error("the answer is cut off");
    return answer;
  } finally {
    clearTimeout(timer);
  }
}

/** A JSON reviver that keeps integers above 2^53, such as revisions, as strings, since JavaScript would round them. */
const keepLargeIntegers = (_key, value, context) => (Number.isInteger(value) && !Number.isSafeInteger(value) ? context?.source ?? value : value);

/** Fetch a route that needs a quorum. Without a quorum, read this member's local state and mark the result as stale. */
export async function getConfirmedOrLocal(route, query, ask = get) {
  try {
    return { ...(await ask(route, query)), stale: false };
  } catch (error) {
    if (error.code !== "unavailable") throw error;
    return { ...(await ask(route, { ...query, consistency: "serializable" })), stale: true };
  }
}

/**
 * Call `load` now and about once a second while the page is visible, until `signal` aborts.
 * `idleMs` is the server's deliberate delay before it responds. It counts as waiting, so measurements follow without a pause.
 * Returns a function that reloads at once, and drops the response to any request still in flight.
 */
export function poll(signal, load, show, failed, idleMs = 0) {
  let timer;
  let isLoading = false;
  let isOutdated = false;
  async function run() {
    clearTimeout(timer);
    if (signal.aborted) return;
    isOutdated = isLoading;
    if (isLoading) return;
    isLoading = true;
    const began = performance.now();
    const deliver = await load().then((answer) => () => show(answer), (error) => () => failed(error));
    isLoading = false;
    if (isOutdated || signal.aborted) return run();
    const elapsed = performance.now() - began;
    const idle = Math.min(idleMs, elapsed);
    const wait = Math.min(Math.max(INTERVAL_MS, BACKOFF * (elapsed - idle)), SLOWEST_MS) - idle;
    timer = setTimeout(() => document.hidden || run(), wait);
    deliver();
  }
  document.addEventListener("visibilitychange", () => document.hidden || run(), { signal });
  run();
  return run;
}
