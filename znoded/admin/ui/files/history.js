// A znode's changes, newest first, each as a diff against the value before it.

import { author, authorsNote, bothAcls, kindBadge, revertCommand, revertNote } from "./authors.js";
import { changeDiffs } from "./comparison.js";
import { getConfirmedOrLocal } from "./data.js";
import { diffView } from "./diff.js";
import { card, empty, facts, h, href, note, refusal } from "./dom.js";
import { plural, time } from "./format.js";

const PAGE_CHANGES = 20;

function entry(change, lines, path) {
  const { version } = (change.current ?? change.previous).stat;
  const heading = [kindBadge(change), `Revision ${change.revision}`,
    h("span.muted", `version ${version} · ${time(change.time_ms)}`)];
  // The children were deleted earlier, so only the subtree's changes show the revision to revert to.
  const hadChildren = change.kind === "deleted" && change.previous.stat.cversion !== 0;
  const command = !hadChildren && revertCommand(change, path);
  const undo = (command || hadChildren) && [command, h("a", { href: `${href("tree", path)}?view=changes` }, "See the subtree's changes")];
  return card(heading, facts([["By", author(change)], ...bothAcls(change), undo && ["To put the whole subtree back as it was before", undo]]), diffView(lines));
}

export function history(page, path) {
  const body = h("div.stack");
  const before = page.query.get("before");
  const address = `${href("tree", path)}?view=history`;
  const diffsOf = changeDiffs();

  function render(answer) {
    const diffs = diffsOf(answer.changes);
    const isEmpty = !answer.changes.length && !answer.hidden;
    return [
      isEmpty && h("section.card", empty("No changes", "This znode has not changed within the history that is kept.")),
      answer.changes.map((change, index) => entry(change, diffs[index], path)),
      answer.changes.length > 0 && revertNote(),
      authorsNote(answer.changes),
      answer.omitted > 0 && note(`Not listed: ${plural(answer.omitted, "more change")} of one transaction.`),
      answer.hidden > 0 && note(`ACLs hide ${plural(answer.hidden, "change")} from you.`),
      h("div.bar", before && h("a", { href: address }, "Newest changes"), answer.next_before
        ? h("a", { href: `${address}&before=${answer.next_before}` }, "Older changes")
        : h("span.muted", `The history goes back to revision ${answer.oldest_revision}.`)),
    ];
  }

  const load = () => getConfirmedOrLocal("znode/history", { path, limit: PAGE_CHANGES, ...(before && { before }) });
  page.liveUnlessSelected(body, load, render, (error) => h("section.card", refusal(error)));
  return body;
}
