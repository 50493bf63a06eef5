// The login form.

import { post, session } from "./api.js";
import { h, show } from "./dom.js";
import { failure } from "./widgets.js";

/**
 * @param {HTMLElement} root
 * @param {() => Promise<void>} done
 */
export function loginPage(root, done) {
  const user = h("input", { name: "user", autocomplete: "username", autocapitalize: "none", required: true });
  const password = h("input", { name: "password", type: "password", autocomplete: "current-password", required: true });
  const submit = h("button", { class: "button primary" }, "Sign in");
  const outcome = h("div");
  const onsubmit = async (/** @type {Event} */ event) => {
    event.preventDefault();
    submit.disabled = true;
    show(outcome);
    try {
      // The CSRF token is outdated if the member has restarted.
      await session();
      await post("login", {}, { user: user.value, password: password.value });
      await done();
    } catch (error) {
      show(outcome, failure(error));
      password.select();
    }
    submit.disabled = false;
  };
  show(root, h("form", { class: "card login", onsubmit },
    h("h1", {}, "Sign in"),
    h("p", { class: "muted" }, "Use the name and password of an etcd user. You will see what that user’s roles allow."),
    h("label", {}, "User", user),
    h("label", {}, "Password", password),
    outcome,
    submit));
  user.focus();
}
