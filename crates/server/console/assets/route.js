// The address of a page is in the URL's fragment, so every view can be shared as a link.
// Keys are bytes, so they stay percent-encoded except where they are displayed.

/** @import { Params } from "./types.js" */

/** @param {Params} params */
export function query(params) {
  const pairs = Object.entries(params).filter(([, value]) => value !== undefined && value !== "");
  return pairs.length ? `?${pairs.map(([name, value]) => `${name}=${value}`).join("&")}` : "";
}

/**
 * @param {string} page
 * @param {Params} params
 */
export function link(page, params = {}) {
  return `#/${page}${query(params)}`;
}

/** Returns the current page and its parameters. */
export function current() {
  const [, page = "", rest = ""] = /^#\/([^?]*)\??(.*)/.exec(location.hash) ?? [];
  const pairs = rest.replaceAll("#", "%23").replace(/%2f/gi, "/").split("&").map((pair) => pair.split(/=(.*)/));
  return { page, params: /** @type {Params} */ (Object.fromEntries(pairs.filter(([name]) => name))) };
}

/** @param {string} text Encoded as the server encodes keys. */
export function encode(text) {
  return [...new TextEncoder().encode(text)]
    .map((byte) => {
      const char = String.fromCharCode(byte);
      return /[\w./-]/.test(char) ? char : `%${byte.toString(16).padStart(2, "0").toUpperCase()}`;
    })
    .join("");
}

/** @param {string} url An encoded key, in which unprintable characters are then escaped. */
export function label(url) {
  try {
    return decodeURIComponent(url).replace(/[\p{C}\p{Zl}\p{Zp}]/gu, (char) => `\\u{${char.codePointAt(0)?.toString(16)}}`);
  } catch {
    return url.replace(/%([0-9a-f]{2})/gi, (_, hex) => `\\x${hex.toLowerCase()}`);
  }
}

/** @param {string} url An encoded key, of which everything through the last slash is returned. */
export function parent(url) {
  return url.slice(0, url.lastIndexOf("/") + 1);
}

/**
 * @param {string} url
 * @param {Params} more
 */
export function keyLink(url, more = {}) {
  return link("keys", { prefix: parent(url), key: url, ...more });
}
