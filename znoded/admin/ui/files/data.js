// Requests to the member, and polling.

const TIMEOUT_MS = 10000;
const INTERVAL_MS = 1000;
const SLOWEST_MS = 10000;
// After a slow answer a poll waits this many times as long, so that open pages cannot keep a member busy.
const BACKOFF = 5;

export const identity = { authorization: null };

/** The member answered with an error. Any other exception of `get` means that it did not answer. */
export class Refused extends Error {
  constructor(status, { error, code }) {
    super(error?.message ?? error ?? `HTTP status ${status}`);
    Object.assign(this, { status, code: error?.code ?? code });
  }
}

export async function get(route, query = {}, authorization = identity.authorization) {
  const response = await fetch(`${route}?${new URLSearchParams(query)}`, {
    headers: authorization ? { authorization } : {},
    cache: "no-store",
    signal: AbortSignal.timeout(TIMEOUT_MS),
  });
  const answer = JSON.parse(await response.text(), keepLargeIntegers);
  if (!response.ok) throw new Refused(response.status, answer);
  return answer;
}

/** A revision can be above 2^53, where JavaScript rounds. Such a number stays text. */
const keepLargeIntegers = (_key, value, context) => (Number.isInteger(value) && !Number.isSafeInteger(value) ? context?.source ?? value : value);

/** For a route that needs a quorum: without one, ask for this member's own copy and mark it as stale. */
export async function getConfirmedOrLocal(route, query) {
  try {
    return { ...(await get(route, query)), stale: false };
  } catch (error) {
    if (error.code !== "unavailable") throw error;
    return { ...(await get(route, { ...query, consistency: "serializable" })), stale: true };
  }
}

/**
 * Call `load` now and about once a second while the page is visible, until `signal` aborts.
 * Returns a function that loads again at once. An answer that such a call has outdated is dropped.
 */
export function poll(signal, load, show, failed) {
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
    const wait = Math.min(Math.max(INTERVAL_MS, BACKOFF * (performance.now() - began)), SLOWEST_MS);
    timer = setTimeout(() => document.hidden || run(), wait);
    deliver();
  }
  document.addEventListener("visibilitychange", () => document.hidden || run(), { signal });
  run();
  return run;
}
