// The changes of a subtree, newest first, with a mass deletion as one line.

import { author, authorsNote, bothAcls, kindBadge, revertCommand, revertNote } from "./authors.js";
import { changeDiffs } from "./comparison.js";
import { get, getConfirmedOrLocal, identity } from "./data.js";
import { diffView } from "./diff.js";
import { empty, h, href, note, refusal, table } from "./dom.js";
import { plural, time } from "./format.js";

const PAGE_CHANGES = 50;
// Long, because the server reads a mass deletion back to its start before it responds.
const TIMEOUT_MS = 120000;
const SAME_DELETION_MS = 10000;

/** Return the revision at which a subtree's deletion began. Leaves go first, and a small deletion is listed znode by znode. */
function firstRevision(all, index) {
  const { kind, path, revision } = all[index];
  const below = all.slice(index + 1).filter((each) => each.path === path || each.path.startsWith(`${path}/`));
  const end = below.findIndex((each) => each.kind !== "deleted" || all[index].time_ms - each.time_ms > SAME_DELETION_MS);
  return (kind === "deleted" && below.slice(0, end < 0 ? undefined : end).at(-1)?.revision) || revision;
}

function row(change, index, all, lines) {
  const isFolded = change.count > 1;
  const link = h("a.mono", { href: `${href("tree", change.path)}?view=${isFolded ? "changes" : "history"}` }, change.path);
  const acls = bothAcls(change).map(([label, acl]) => h("div", h("div.muted", label), acl));
  return [
    [h("div.time", time(change.time_ms)), h("div.muted", isFolded ? `${change.revision} to ${change.last_revision}` : `${change.revision}`)],
    [kindBadge(change), isFolded && h("div", plural(change.count, "znode"), change.includes_path ? "" : " below it")],
    author(change), [h("div", link), acls, lines && diffView(lines), revertCommand(change, change.path, firstRevision(all, index))],
  ];
}

export function changes(page, path) {
  const body = h("div.stack");
  const cursor = page.query.get("cursor");
  const address = `${href("tree", path)}?view=changes`;
  const diffsOf = changeDiffs();

  function rows(all) {
    const edits = all.filter(({ kind }) => kind === "data_changed");
    const diffs = new Map(diffsOf(edits).map((lines, index) => [edits[index], lines]));
    return all.map((change, index) => row(change, index, all, diffs.get(change)));
  }

  const render = (answer) => [
    h("section.card", answer.changes.length
      ? [table(["Time and revision", "Change", "By", "Path, and how to undo it"], rows(answer.changes)),
        revertNote(), authorsNote(answer.changes)]
      : empty("No changes", "Nothing that you may read has changed here within the history that is kept.")),
    answer.has_hidden && note("ACLs hide some changes from you."),
    h("div.bar", cursor && h("a", { href: address }, "Newest changes"), answer.next
      ? h("a", { href: `${address}&cursor=${answer.next}` }, "Older changes")
      : h("span.muted", `The history goes back to revision ${answer.oldest_revision}.`)),
  ];

  const ask = (route, query) => get(route, query, identity.authorization, AbortSignal.any([page.signal, AbortSignal.timeout(TIMEOUT_MS)]));
  const load = () => getConfirmedOrLocal("znode/changes", { path, limit: PAGE_CHANGES, ...(cursor && { cursor }) }, ask);
  page.liveUnlessSelected(body, load, render, (error) => h("section.card", refusal(error)));
  return body;
}
