// The login page. The server keeps the session; the browser holds only a cookie that scripts cannot read.

import { post } from "./lib/api.js";
import { h } from "./lib/dom.js";

export function showLogin(main, hasExpired) {
  const user = h("input", { name: "username", placeholder: "default", autocomplete: "username", autocapitalize: "off", spellcheck: "false" });
  const password = h("input", { name: "password", type: "password", autocomplete: "current-password" });
  const failure = h("p", { class: "bad", role: "alert" });
  const button = h("button", { class: "main" }, "Log in");
  const submit = async (event) => {
    event.preventDefault();
    failure.textContent = "";
    button.disabled = true;
    try {
      await post("session", { user: user.value, password: password.value });
      location.reload(); // forgets everything that the previous user saw
    } catch (error) {
      failure.textContent = error.status === 401 ? "Wrong user name or password, or the user is disabled." : error.message;
      button.disabled = false;
      password.select();
    }
  };
  document.title = "Log in · respkv";
  main.replaceChildren(
    h(
      "form",
      { class: "card login", onsubmit: submit },
      h("h1", null, "Log in"),
      h("p", { class: "hint" }, hasExpired && "Your session has ended. ", "Enter the server's password, or the name and password of an ACL user."),
      h("label", null, "User", user),
      h("label", null, "Password", password),
      failure,
      button,
      !isSecureContext && h("p", { class: "notice degraded" }, "This connection is not encrypted. Others on the network can read the password."),
    ),
  );
  password.focus();
}
