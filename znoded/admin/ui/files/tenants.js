// The Tenants tab: usage against the limits of each tenant's policy.

import { get } from "./data.js";
import { badge, empty, h, note, pathLink, searchBox, table } from "./dom.js";
import { count, size } from "./format.js";

export const title = "Tenants";

const NEARLY_FULL = 0.9;
const COLUMNS = ["Tenant", "Znodes", "Size", "Value limit", "Watches", "Reads", "Writes", "Quota refusals", "Secrets"];
const muted = (text) => h("span.muted", text);

function used(value, limit, format = count) {
  if (limit === null) return format(value);
  const text = `${format(value)} of ${format(limit)}`;
  return value >= limit * NEARLY_FULL ? badge(text, value >= limit ? "bad" : "warn") : text;
}

function rate(limit, throttled) {
  if (limit === null) return muted("no limit");
  return [h("div", `${count(limit)} a second`), throttled > 0 && badge(`${count(throttled)} throttled`, "warn")];
}

function overview({ tenants, more }, isFiltered) {
  if (!tenants.length && isFiltered) return empty("No match", "No tenant has this text in its name.");
  if (!tenants.length) return empty("No tenants", "Create one with znoded tenant set NAME. A tenant with roles appears here after you sign in with one.");
  const rows = tenants.map((each) => [
    pathLink("tree", `/${each.name}`), used(each.znodes, each.max_znodes), used(each.bytes, each.max_bytes, size),
    each.max_value_bytes === null ? muted("no limit") : size(each.max_value_bytes), used(each.watches, each.max_watches),
    rate(each.reads_per_second, each.reads_throttled), rate(each.writes_per_second, each.writes_throttled),
    each.quota_refusals ? badge(count(each.quota_refusals), "warn") : muted("0"),
    [h("div", each.secrets), each.secrets_found > 0 && badge(`${count(each.secrets_found)} found`, "bad")],
  ]);
  return [table(COLUMNS, rows), more > 0 && note(`${count(more)} more are not shown. Use the filter to find them.`),
    note("Watches and throttling are those of this member. Counts start when it starts.")];
}

export function open(page) {
  const body = h("section.card");
  const filter = searchBox("Filter by name", () => reload());
  const reload = page.live(body, () => get("ui/api/tenants", { filter: filter.value }), (answer) => overview(answer, filter.value));
  return [h("div.bar", h("h1", "Tenants"), filter), body];
}
