// Shows values and diffs.

/** @import { Diff } from "./types.js" */

import { h } from "./dom.js";
import { button, empty, icon, notice } from "./widgets.js";

/** Longer texts get neither colors nor line numbers, and are laid out in pieces as they are scrolled to. */
const COLORED_MAX = 100_000;
const LINES_MAX = 3000;

/** @param {string} line A line of YAML. */
function colored(line) {
  if (line.length > 1000) return line;
  if (line.startsWith("#")) return h("span", { class: "muted" }, line);
  const [, indent, name, value = ""] = /^([ -]*)([^\s:"']+|"[^"]*"):( .*)?$/.exec(line) ?? [];
  if (name === undefined) return line;
  const kind = /^ (-?\d+(\.\d+)?|true|false|null|\{\}|\[\])$/.test(value) ? "literal" : value.includes("(hidden") ? "muted" : undefined;
  return [indent, h("span", { class: "name" }, name), ":", h("span", { class: kind }, value)];
}

/**
 * @param {string} text
 * @param {boolean} isYaml
 */
export function code(text, isYaml) {
  const lines = text.length <= COLORED_MAX && text.replace(/\n$/, "").split("\n");
  const content = lines && lines.length <= LINES_MAX
    ? lines.map((line) => h("div", { class: "row" }, h("span", {}, isYaml ? colored(line) : line)))
    : [...text.matchAll(/.{1,16000}\n|.{1,16000}/gsu)].map(([piece]) => h("div", { class: "piece" }, piece));
  return h("div", { class: "code", tabindex: 0, role: "region", "aria-label": "Value" }, content);
}

/**
 * Says that a secret is hidden or shown, and offers the opposite.
 * @param {{ is_secret: boolean, is_hidden: boolean }} value
 * @param {(reveals: boolean) => unknown} load
 */
export function secrecy({ is_secret: isSecret, is_hidden: isHidden }, load) {
  const text = isHidden ? "This is a secret, so its data is hidden. Revealing it is recorded." : "The secret is shown.";
  return isSecret && notice(isHidden ? "info" : "warn", icon("lock"), h("span", {}, text), button(isHidden ? "Reveal" : "Hide", () => load(isHidden)));
}

/** @param {Diff} diff */
export function diffView({ lines, is_truncated: isTruncated, is_identical: isIdentical, is_hidden: isHidden }) {
  if (!lines.length && isTruncated) return empty("These values have too many lines to be compared.");
  if (!lines.length) {
    return empty(isIdentical ? "The value is unchanged." : isHidden ? "Any change is in the hidden data." : "Only the encoding or omitted fields changed.");
  }
  const rows = lines.map((line, at) => [
    at > 0 && lines[at - 1]?.hunk !== line.hunk && h("div", { class: "gap" }, "Unchanged lines"),
    h("div", { class: `row ${line.change}` },
      h("i", { "aria-hidden": "true" }, String(line.old ?? "")),
      h("i", { "aria-hidden": "true" }, String(line.new ?? "")),
      h(line.change === "added" ? "ins" : line.change === "removed" ? "del" : "span", {}, colored(line.text))),
  ]);
  return [
    h("div", { class: "code diff", tabindex: 0, role: "region", "aria-label": "Changes" }, rows.flat()),
    isTruncated && notice("warn", "The diff is too long to be shown in full."),
  ];
}
