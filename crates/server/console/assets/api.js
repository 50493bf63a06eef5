// Requests to the member that serves this page.

/** @import { Params, Session } from "./types.js" */

import { query } from "./route.js";

const TIMEOUT_MS = 20_000;

let csrfToken = "";
/** @type {Promise<unknown>} */
let lastSession = Promise.resolve();

/** Fires `outdated` when the server no longer accepts the session. */
export const events = new EventTarget();

/** A request that failed. The code `offline` means that the member did not respond. */
export class Failure extends Error {
  /**
   * @param {string} code
   * @param {string} message
   */
  constructor(code, message) {
    super(message);
    this.code = code;
  }
}

/**
 * @param {string} path
 * @param {RequestInit} options
 * @param {AbortSignal} [signal]
 * @returns {Promise<any>}
 */
async function request(path, options, signal) {
  let response, body;
  try {
    const limit = AbortSignal.timeout(TIMEOUT_MS);
    response = await fetch(`api/${path}`, { ...options, signal: signal ? AbortSignal.any([signal, limit]) : limit });
    body = await response.json();
  } catch {
    if (response && !response.ok) throw new Failure("failed", `The request failed with HTTP status ${response.status}.`);
    throw new Failure("offline", "The member that serves this console does not respond.");
  }
  if (response.ok) return body;
  if (body.error === "signed-out" || body.error === "csrf") events.dispatchEvent(new Event("outdated"));
  throw new Failure(body.error, body.message);
}

/**
 * @param {string} path
 * @param {Params} params
 * @param {AbortSignal} [signal]
 */
export function get(path, params = {}, signal) {
  return request(path + query(params), {}, signal);
}

/**
 * @param {string} path
 * @param {Params} params
 * @param {object} body
 * @param {AbortSignal} [signal]
 */
export function post(path, params = {}, body = {}, signal) {
  const headers = { "Content-Type": "application/json", "X-CSRF-Token": csrfToken };
  return request(path + query(params), { method: "POST", headers, body: JSON.stringify(body) }, signal);
}

/** Asks who the user is, and keeps the token that their changes need. */
export async function session() {
  // Requests take turns, so that an older response never overwrites a newer one.
  const request = lastSession.then(() => get("session"));
  lastSession = request.catch(() => undefined);
  /** @type {Session} */
  const response = await request;
  csrfToken = response.csrf_token;
  return response;
}

/**
 * Runs `work` now, and again after each pause while the tab is visible. `work` handles its own errors.
 * @param {number} pauseMs
 * @param {AbortSignal} signal
 * @param {() => Promise<unknown>} work
 */
export async function poll(pauseMs, signal, work) {
  while (!signal.aborted) {
    await work();
    await new Promise((resume) => setTimeout(resume, pauseMs));
    while (document.hidden) {
      await new Promise((resume) => document.addEventListener("visibilitychange", resume, { once: true }));
    }
  }
}
