// The sizes of a znode's children. Walking a subtree is costly for the server, so it runs on demand and is not polled.

import { Refused, getAfterProgress, getConfirmedOrLocal } from "./data.js";
import { card, h, href, note, refusal, sortLinks, table, update } from "./dom.js";
import { count, plural, size, time } from "./format.js";

const ROWS = 200;
const NAMED_DENIED = 10;
const ORDERS = { bytes: "Size", znodes: "Znodes", ephemerals: "Ephemerals" };

function report(answer, sort, query) {
  const rows = answer.children.map((row) => [
    h("a.mono", { href: `${href("tree", row.path)}?${query}` }, row.path.split("/").at(-1)),
    size(row.bytes), count(row.znodes), count(row.ephemerals),
    h("meter", { value: row[sort], max: answer[sort] || 1, "aria-label": "Share of the total" }),
  ]);
  const denied = answer.denied.slice(0, NAMED_DENIED).map((path) => h("div.mono", path));
  return [
    card([`${size(answer.bytes)} in ${plural(answer.znodes, "znode")}, ${count(answer.ephemerals)} ephemeral`, h("span.muted", time(Date.now()))],
      rows.length ? table(["Child", "Size", "Znodes", "Ephemerals", "Share"], rows) : note("There are no children to show."),
      answer.omitted > 0 && note(`${count(answer.omitted)} more are in the total, but not listed.`),
      answer.stale && note("No quorum confirmed these figures. They may be out of date.")),
    answer.denied_count > 0 && card("Left out",
      note([`You may not read ${plural(answer.denied_count, "znode")}. Such a znode and its subtree are not counted.`, ...denied,
        answer.denied_count > denied.length && h("div", `and ${count(answer.denied_count - denied.length)} more`)])),
  ];
}

export function sizes(page, path) {
  const sort = Object.hasOwn(ORDERS, page.query.get("sort")) ? page.query.get("sort") : "bytes";
  const query = (order) => `view=sizes&sort=${order}`;
  const body = h("div.stack");
  const button = h("button", { type: "button", onclick: measure }, "Measure again");
  const progress = (text) => update(body, h("section.card", note(text)));
  const ask = (route, parameters) =>
    getAfterProgress(route, parameters, page.signal, (znodes) => progress(`Counting… ${plural(znodes, "znode")}`));

  async function measure() {
    button.disabled = true;
    progress("Counting…");
    try {
      const answer = await getConfirmedOrLocal("znode/sizes", { path, sort, limit: ROWS }, ask);
      update(body, report(answer, sort, query(sort)));
    } catch (error) {
      if (!(error instanceof Refused)) progress("This member did not finish counting.");
      else update(body, h("section.card", refusal(error)));
    }
    button.disabled = false;
  }

  measure();
  return h("div", h("div.bar", sortLinks(ORDERS, sort, (order) => `${href("tree", path)}?${query(order)}`), button), body);
}
