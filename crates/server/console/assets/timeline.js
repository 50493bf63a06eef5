// The events of all members, as one list.

/** @import { Context, Timeline } from "./types.js" */

import { get } from "./api.js";
import { h, show } from "./dom.js";
import { capitalized, integer, moment, plural } from "./format.js";
import { badge, empty, gaps, heading, refreshed } from "./widgets.js";

/** @type {Map<string, Parameters<typeof badge>>} A newer member may report other kinds. */
const KINDS = new Map([
  ["election", ["Election", "info"]],
  ["membership", ["Membership", "info"]],
  ["alarm", ["Alarm", "bad"]],
  ["warning", ["Warning", "warn"]],
  ["began", ["Condition began", "warn"]],
  ["ended", ["Condition ended", "good"]],
]);

/** @param {Timeline["events"][number]} event Its text may begin with a name, whose case must stay. */
function entry({ unix_ms: first, last_unix_ms: last, count, members, kind, text }) {
  const [name, tone] = KINDS.get(kind) ?? [capitalized(kind)];
  return h("li", { "data-kind": kind },
    h("span", { class: "when muted" }, moment(first)),
    badge(name, tone),
    h("div", {},
      h("p", {}, text),
      h("small", {}, `Recorded by ${members.join(", ")}`, count > 1 && ` · ${integer(count)} times, until ${moment(last)}`)));
}

/** @param {Timeline} response */
function draw({ count, events, gaps: missing }) {
  const order = count > events.length ? `The newest ${events.length} are shown` : "The newest come first";
  return [
    heading(plural(count, "event"), `${order}. A member forgets its events when it restarts.`),
    gaps(missing),
    events.length ? h("ol", { class: "events", "aria-label": "Events" }, events.map(entry)) : empty("No member has reported an event."),
  ];
}

/**
 * @param {HTMLElement} root
 * @param {Context} context
 */
export function timelinePage(root, { signal }) {
  const card = h("section", { class: "card" });
  show(root, h("h1", {}, "Timeline"), card);
  const denied = "Only users with the root role can see the timeline.";
  refreshed(card, signal, { pauseMs: 5000, load: () => get("timeline", {}, signal), draw, denied });
}
