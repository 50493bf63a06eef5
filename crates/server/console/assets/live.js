// The changes under a prefix, as they happen.

/** @import { Change, Changes } from "./types.js" */

import { get, poll } from "./api.js";
import { h, patch } from "./dom.js";
import { bytes, clock } from "./format.js";
import { label, link } from "./route.js";
import { button, empty, eventBadge, failedWith, failure, heading, muted, table } from "./widgets.js";

const ROWS_MAX = 100;

/**
 * @param {HTMLElement} root
 * @param {string} prefix
 * @param {AbortSignal} signal
 */
export function liveChanges(root, prefix, signal) {
  /** @type {(Change & { seenAt: number })[]} */
  let changes = [];
  /** @type {string | undefined} */
  let after;
  /** @type {unknown} */
  let error;
  let [isPaused, hasSkipped] = [false, false];

  function draw() {
    const row = (/** @type {(typeof changes)[number]} */ { key, revision, event, size_bytes: size, seenAt }) => [
      h("a", { class: "mono", href: link("keys", { prefix, key: key.url, tab: "history", to: revision }) }, key.text),
      eventBadge(event),
      size === null ? muted("–") : bytes(size),
      revision,
      muted(clock(seenAt)),
    ];
    const toggle = () => {
      isPaused = !isPaused;
      draw();
    };
    const scope = prefix ? `Under ${label(prefix)}` : "All keys";
    patch(root,
      heading("Live changes", hasSkipped ? `${scope}. Some changes were skipped to keep up.` : scope, button(isPaused ? "Resume" : "Pause", toggle)),
      failedWith(error, "denied") ? empty("Your roles do not allow you to watch this prefix.") : [
        Boolean(error) && failure(error),
        changes.length ? table("Live changes", ["Key", "Change", "#Size", "#Revision", "#Seen"], changes.map(row))
          : after !== undefined && empty("Changes appear here as they happen. Select a key to see its value and history."),
      ]);
  }

  draw();
  void poll(1000, signal, async () => {
    // The rows stay still while the user is about to select one.
    if (isPaused || root.querySelector("tbody a:hover, tbody a:focus")) return;
    try {
      /** @type {Changes} */
      const next = await get("changes", { prefix, after }, signal);
      changes = [...next.changes.map((change) => ({ ...change, seenAt: Date.now() })), ...changes].slice(0, ROWS_MAX);
      [after, error] = [next.revision, undefined];
      if (next.changes.length || next.has_skipped) hasSkipped = next.has_skipped;
    } catch (cause) {
      error = cause;
    }
    draw();
  });
}
