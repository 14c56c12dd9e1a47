// Puts the server's refusals into words for the page's user. The server writes them for commands and for programs.

// The page shows the HTTP API's advice only for these errors, and without any sentence that quotes a field of a request.
const FOLLOWABLE = ["no_auth", "not_leader", "quota_exceeded", "value_too_large", "disk_full", "busy", "stopping", "tenant_moving", "internal"];
const SIGN_IN = "Sign in, or open the page with a certificate.";
const ADVICE = {
  auth_failed: SIGN_IN,
  login_required: SIGN_IN,
  not_serving: "Try again later.",
  no_such_key: "It may have been deleted meanwhile.",
  not_empty: "Delete its children first, or use znoded rm -r.",
  rate_limited: "Try again in a few seconds.",
  cross_cell: "Use the page of that cell.",
  placement_unknown: "Try again later, or at the page of another proxy.",
  tenant_moved: "Use the page of its new cluster, which /zookeeper/moves names.",
};

/** Return what the user can do about the error `code`, or "". `action` is the HTTP API's advice. */
export const adviceFor = (code, action) => (FOLLOWABLE.includes(code) ? action?.replace(/ [^.]*"\w+":[^.]*\./g, "") : ADVICE[code]) ?? "";

/** Return the server's message without the options of the `znoded` command, which it gives in parentheses. */
export const withoutOptions = (message) => message.replace(/ \(--[^)]*\)/g, "");
