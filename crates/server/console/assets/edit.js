// The dialog for changes. Nothing is written before the user has seen the diff.

/** @import { Diff, Edit, Params } from "./types.js" */

import { post } from "./api.js";
import { diffView, secrecy } from "./code.js";
import { h, show } from "./dom.js";
import { encode, label } from "./route.js";
import { button, failure, loading } from "./widgets.js";

/**
 * Opens the dialog. Without a key it creates one under `prefix`, and without `edit` it starts in the editor.
 * @param {{ key?: string, prefix?: string, modRevision: string, source?: string, edit?: Edit, reveals?: boolean }} target
 * @param {(params: Params) => void} done
 */
export function editDialog({ key: given, prefix = "", modRevision, source = "", edit: fixed, reveals = false }, done) {
  const title = fixed?.action === "delete" ? "Delete key" : fixed?.action === "restore" ? `Restore revision ${fixed.revision}` : given ? "Edit value" : "New key";
  const name = h("input", { class: "mono", value: label(prefix), required: true, spellcheck: "false", autocapitalize: "none" });
  const text = h("textarea", { class: "mono", rows: 14, spellcheck: "false" }, source);
  const body = h("div");
  /** @type {HTMLDialogElement} */
  const dialog = h("dialog", { "aria-label": title, onclose: () => dialog.remove() }, h("h2", {}, title), body);
  const cancel = () => button("Cancel", () => dialog.close(), "quiet");
  // The prefix may contain bytes that its label does not reproduce.
  const key = () => given ?? (name.value.startsWith(label(prefix)) ? prefix + encode(name.value.slice(label(prefix).length)) : encode(name.value));

  function write() {
    const onsubmit = (/** @type {Event} */ event) => {
      event.preventDefault();
      void review({ action: "put", value: text.value }, reveals);
    };
    show(body, h("form", { onsubmit },
      given ? h("p", { class: "mono" }, label(given)) : h("label", {}, "Key", name),
      h("label", {}, "Value", text),
      h("div", { class: "actions" }, cancel(), h("button", { class: "button primary" }, "Review changes"))));
    (given ? text : name).focus();
  }

  /**
   * @param {Edit} edit
   * @param {boolean} reveal
   */
  async function review(edit, reveal) {
    const params = { key: key(), mod_revision: modRevision };
    const [result, outcome] = [h("div", {}, loading("Comparing…")), h("div")];
    const isDeletion = edit.action === "delete";
    const apply = button(isDeletion ? "Delete key" : "Save", async () => {
      apply.disabled = true;
      try {
        await post("edit", params, edit);
        dialog.close();
        done({ key: params.key, tab: isDeletion ? "history" : undefined });
      } catch (error) {
        show(outcome, failure(error));
      }
    }, isDeletion ? "primary danger" : "primary");
    apply.disabled = true;
    const condition = modRevision === "0" ? "The key is written only if it does not exist yet." : `This is applied only if the key is still at revision ${modRevision}.`;
    const leave = cancel();
    show(body, h("p", { class: "mono" }, label(params.key)), result, h("p", { class: "hint" }, condition), outcome,
      h("div", { class: "actions" }, leave, !fixed && button("Back", write), apply));
    leave.focus();
    try {
      /** @type {Diff} */
      const diff = await post("edit/preview", { ...params, reveal: String(reveal) }, edit);
      show(result, secrecy(diff, (next) => review(edit, next)), diffView(diff));
      apply.disabled = false;
    } catch (error) {
      show(result, failure(error));
    }
  }

  // As a part of the page, the dialog disappears when the session ends.
  document.querySelector(".page")?.append(dialog);
  dialog.showModal();
  if (fixed) void review(fixed, reveals);
  else write();
}
