// The keys whose names contain a text. The member searches a bounded number of names for each request.

/** @import { Key, Search } from "./types.js" */

import { get } from "./api.js";
import { h, show } from "./dom.js";
import { plural } from "./format.js";
import { label, link, parent } from "./route.js";
import { button, empty, failedWith, failure, icon, loading } from "./widgets.js";

/** The search pauses after this many requests, or once it has found this many more keys. */
const [REQUESTS_MAX, MATCHES_MIN] = [10, 50];

/**
 * @param {{ prefix: string, search: string, isAdmin: boolean }} query
 * @param {() => string | undefined} selected Returns the key that is open.
 * @param {AbortSignal} signal
 */
export function matches({ prefix, search, isAdmin }, selected, signal) {
  const [rows, foot, summary] = [h("ul", { class: "matches", "aria-label": "Matching keys" }), h("div"), h("p", { class: "hint", role: "status" })];
  /** @type {string | undefined} */
  let from;
  let searched = 0;

  /** @param {Key} key */
  function row({ text, url }) {
    return h("li", {}, h("a", { class: "node", href: link("keys", { prefix, search, key: url }), "data-key": url, "aria-current": url === selected() && "true", title: text },
      icon("file"), h("span", { class: "mono" }, label(url.slice(parent(prefix).length)) || text)));
  }

  async function load() {
    show(foot, loading("Searching…"));
    const enough = rows.children.length + MATCHES_MIN;
    try {
      let requests = 0;
      do {
        /** @type {Search} */
        const page = await get("search", { prefix, text: search, from }, signal);
        rows.append(...page.keys.map(row));
        [from, searched] = [page.next?.url, searched + page.searched];
        show(summary, `${rows.children.length} found in ${from ? "the first " : ""}${plural(searched, "key")}${isAdmin ? "" : " that you may read"}`);
      } while (from && ++requests < REQUESTS_MAX && rows.children.length < enough);
      show(foot, from ? button("Search further", load, "more") : !rows.children.length && empty("No key here has this text in its name."));
    } catch (error) {
      show(foot, failedWith(error, "denied") ? empty("Your roles do not allow you to read any key here.") : [failure(error), button("Try again", load, "more")]);
    }
  }

  void load();
  return [h("div", { class: "scroll" }, rows, foot), summary];
}
