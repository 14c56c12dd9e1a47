// The dialog that creates, changes or deletes a znode. It is outside the tabs, so no refresh touches its text.

import { hasRightToLeft } from "./bidi.js";
import { childOf, parentOf } from "./children.js";
import { compare } from "./comparison.js";
import { Refused, Unanswered, get, identity, write } from "./data.js";
import { diffView } from "./diff.js";
import { h, href, navigate, note, update } from "./dom.js";
import { ENCODINGS, base64Of, fits } from "./encodings.js";
import { brokenJson, bytesOf, permissions, plural } from "./format.js";

const ORDERED_CHARACTERS = 20000;

const button = (label, onclick) => h("button", { type: "button", onclick }, label);
const select = (choices, chosen) => h("select", Object.keys(choices).map((name) => h("option", { selected: name === chosen }, name)));
const valueOf = (znode) => (znode?.is_null ? null : znode?.value);
const length = (value) => plural(bytesOf(value ?? "").length, "byte");
const changes = (title, before, after) => [note(`${title}: ${length(before)} → ${length(after)}`), diffView(compare(before, after))];
const current = (path) => get("ui/api/znode", { path }).catch((error) => (error.code === "no_such_key" ? null : Promise.reject(error)));
const aclEntry = ({ scheme, id = "", perms = 31 }) => ({ scheme, id, perms: permissions(perms) });
const ACLS = { "Only my identities": [{ scheme: "auth" }], "Open to anyone": [{ scheme: "world", id: "anyone" }] };

/** Open the dialog for `znode` as it is displayed. `action` is Edit, Delete, or Create for a child. */
export function openEditor(action, path, znode) {
  const [isNew, isDelete] = [action === "Create", action === "Delete"];
  let base = isNew ? null : znode; // the version that the write replaces
  const unanswered = []; // the ops that may have been committed
  const stored = () => bytesOf(base?.value ?? "");
  let encoding = Object.keys(ENCODINGS).find((each) => fits(each, stored()));
  const typed = () => ENCODINGS[encoding].parse(text.value);
  const isDirty = () => text.value !== text.defaultValue;
  const key = () => (isNew ? childOf(path, name.value) : path);
  const hidesHashes = znode.acl.some(({ scheme, id }) => scheme === "digest" && id.endsWith(":x"));
  const same = isNew ? znode.child_acl : !hidesHashes && znode.acl;
  const acls = same ? { [isNew ? "Same as the parent" : "Same as before"]: same.filter((each) => each.perms), ...ACLS } : ACLS;

  const [name, format, acl] = [h("input.mono", { required: true, pattern: "[^\\/]+", title: "A name without a slash" }), select(ENCODINGS, encoding), select(acls)];
  const text = h("textarea.mono", { rows: 14, spellcheck: "false", autofocus: !isNew, "aria-label": "Value", oninput: showOrder });
  text.defaultValue = isDelete ? "" : ENCODINGS[encoding].show(stored());
  const ordered = h("div");
  const fields = h("div", h("div.bar", isNew && h("label", "Name", name), h("label", "ACL", acl), h("label", "Format", format)), text, ordered);
  const [preview, problem, submit] = [h("div"), h("p.bad-text", { role: "alert" }), h("button.primary")];
  const back = button("Back", () => show(false));
  const controls = h("fieldset", fields, preview, problem, h("div.actions", button("Cancel", () => dialog.close("done")), back, submit));
  const dialog = h("dialog.editor", { "aria-label": action }, h("h2", `${isNew ? "Create a child of" : action} ${path}`), h("form", controls));

  /** A text box cannot keep right-to-left text from reordering its neighbours, so show such text a second time. */
  function showOrder() {
    const start = text.value.slice(0, ORDERED_CHARACTERS);
    update(ordered, hasRightToLeft(start) && [note("The box may reorder right-to-left text. This is the stored order:"), h("pre.ordered", start, start !== text.value && "…")]);
  }

  /** Show the fields, or the diff that the next click saves. */
  function show(isReview) {
    const jsonError = isReview && !isDelete && brokenJson(stored(), typed());
    update(preview, isReview && changes(base ? `Version ${base.version}` : `New znode ${key()}`, valueOf(base), isDelete ? undefined : base64Of(typed())),
      isReview && !base && name.value !== name.value.trim() && h("p.warn-text", { role: "alert" }, "Warning: the name begins or ends with white space."),
      jsonError && h("p.warn-text", { role: "alert" }, `Warning: the value was JSON, but the new one is not: ${jsonError}. You can still save it.`),
      isReview && !base && note(`ACL: ${acls[acl.value].map(aclEntry).map(({ scheme, id, perms }) => `${scheme}:${id} (${perms.join(", ")})`).join("; ")}`));
    update(submit, isDelete ? "Delete" : isReview ? "Save" : "Review");
    update(problem, base?.session && `This ephemeral belongs to session ${base.session}, which may hold a lock with it.`);
    [fields.hidden, back.hidden, acl.parentNode.hidden] = [isReview, isDelete || !isReview, Boolean(base)];
  }

  async function review() {
    if (!text.value.isWellFormed()) throw new Error("The text has half of a surrogate pair, which UTF-8 cannot hold. Remove it.");
    if (base?.value === base64Of(typed())) return reviewUnchanged();
    if (typed().length > identity.maxBytes) throw new Error(`The value is above the limit of ${plural(identity.maxBytes, "byte")}. Shorten it, or raise limits.frame_bytes.`);
    show(true);
  }

  /** The text is what the znode had when it was read. Whether there is nothing to save depends on what it has now. */
  async function reviewUnchanged() {
    const now = await current(key());
    if (now?.value !== base.value) return explainDifference(key(), now);
    throw new Error(now.stale ? "You have not changed the value. No quorum confirmed that the znode still has it." : "Nothing to save: the znode has this value.");
  }

  async function save() {
    if (identity.ended) throw Object.assign(new Error("Your sign-in is no longer valid. Your text is kept; sign in again. "), { needsSignIn: true });
    const value = base64Of(typed());
    const op = { key: key(), ...(isDelete ? { op: "delete" } : base ? { op: "set", value } : { op: "create", value, acl: acls[acl.value].map(aclEntry) }) };
    if (!base && acl.value === "Same as the parent") await requireSameAcl();
    const hasRun = await write(op, base?.mzxid ?? 0).catch((error) => {
      if (error instanceof Unanswered) unanswered.push(op);
      throw error;
    });
    return hasRun ? leave() : explain(op);
  }

  function leave() {
    dialog.close("done");
    navigate(isNew || isDelete ? href("tree", isDelete ? parentOf(path) : key()) : location.hash);
  }

  /** Return whether the znode `now` (null if missing) is as `op` would leave it. */
  function isResult(op, now) {
    if (op.op === "delete" || !now) return op.op === "delete" && !now;
    if (op.op === "set") return now.value === op.value && now.czxid === base?.czxid;
    const isPrivate = now.acl.every(({ scheme }) => !["world", "ip"].includes(scheme));
    const hasAcl = op.acl[0]?.scheme === "auth" ? isPrivate : JSON.stringify(now.acl.map(aclEntry)) === JSON.stringify(op.acl);
    return now.value === op.value && hasAcl && !now.session && BigInt(now.czxid) > BigInt(znode.pzxid);
  }

  /** Find out why `op` did not run. A browser may resend a request by itself, so even the first one can meet its own result. */
  async function explain(op) {
    const now = await current(op.key);
    if (isResult(op, now)) {
      text.defaultValue = text.value;
      const outcome = isDelete ? `Already deleted: ${op.key} is gone.` : `Already saved: ${op.key} has this value.`;
      return controls.replaceChildren(h("p", { role: "status" }, outcome), h("div.actions", h("button.primary", { type: "button", onclick: leave }, "Close")));
    }
    return explainDifference(op.key, now);
  }

  /** Say who made the znode at `key` what it is `now`: an earlier attempt that got no answer, or another client. */
  function explainDifference(key, now) {
    const earlier = unanswered.filter((each) => each.key === key);
    const saved = earlier.find((each) => isResult(each, now));
    if (!saved) return conflict(now, earlier.length > 0);
    [base, name.readOnly, unanswered.length] = [now, true, 0];
    show(true);
    throw new Error(`Your earlier attempt was already saved${saved.acl ? ", with the ACL chosen then" : ""}. Save again to make the change above.`);
  }

  async function requireSameAcl() {
    const parent = await get("ui/api/znode", { path });
    if (JSON.stringify(parent.acl) !== JSON.stringify(znode.acl)) throw new Error("The parent's ACL was changed meanwhile. Go back and choose another.");
  }

  /** Handle a write conflict: show the concurrent change, and use the new version as the base of the next diff. */
  function conflict(now, wasUnanswered) {
    const written = wasUnanswered ? "Nothing was written now; History shows whether your earlier attempt was." : "Nothing was written.";
    if (isNew && !base) throw new Error(`${key()} exists already. ${wasUnanswered ? written : "Go back and choose another name."}`);
    const old = base;
    if (!now && old?.session) throw new Error(`Conflict: the znode was deleted meanwhile. ${written}`);
    base = now;
    show(isDelete);
    if (!isDelete) update(preview, changes(wasUnanswered ? "Changed meanwhile" : "The other change", valueOf(old), valueOf(now)));
    const what = !now ? "deleted" : now.czxid === old?.czxid ? "changed" : "deleted and created again";
    const advice = isDelete ? "Check its new value above." : `Your text is kept; saving it now ${now ? "replaces the other change" : "creates the znode again"}.`;
    throw new Error(`Conflict: the znode was ${what} meanwhile. ${written} ${advice}`);
  }

  function convert() {
    const wanted = format.value;
    format.value = encoding; // keep the old choice unless the conversion succeeds
    if (encoding === "Hex" && !fits(wanted, typed())) throw new Error(`The format ${wanted} would change these bytes. Edit them as hex.`);
    if ([encoding, wanted].includes("Hex")) text.value = ENCODINGS[wanted].show(typed());
    format.value = encoding = wanted;
    showOrder();
  }

  /** Run `step` with the controls disabled, and show its error if it fails. */
  async function attempt(step) {
    const focused = document.activeElement;
    controls.disabled = true;
    update(problem);
    try {
      await step();
    } catch (error) {
      const signIn = (error.needsSignIn || error.code === "no_auth" || error.message.includes("scheme auth")) && button("Sign in", () => document.getElementById("sign-in").showModal());
      update(problem, error instanceof Refused ? `Refused: ${error.message}. ${error.advice} ` : error.message, signIn);
    }
    controls.disabled = false;
    (focused.checkVisibility() ? focused : controls.querySelector(".primary")).focus();
  }

  window.onbeforeunload = (event) => (dialog.open && isDirty() ? event.preventDefault() : undefined);
  format.addEventListener("change", () => attempt(convert));
  submit.addEventListener("click", (event) => {
    event.preventDefault();
    if (event.detail < 2 && submit.form.reportValidity()) attempt(fields.hidden ? save : review); // a double click would skip the diff
  });
  // Reopen the dialog if Escape would discard unsaved text.
  dialog.addEventListener("close", () => (!dialog.returnValue && (isDirty() || controls.disabled) ? dialog.showModal() : dialog.remove()));
  show(isDelete);
  showOrder();
  document.body.appendChild(dialog).showModal();
}
