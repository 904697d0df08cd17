// The login. Name and password stay in this page's memory, until it is closed or the user logs out.

import { useState } from "../libraries/htm/standalone.module.js";
import { logIn, logOut } from "./api.js";
import { html } from "./html.js";

export function Login({ refresh }) {
  const [message, setMessage] = useState("");
  const submit = async (event) => {
    event.preventDefault();
    const { name, password } = event.target.elements;
    try {
      await logIn(name.value, password.value);
    } catch (error) {
      setMessage(error.status === 401 ? "Wrong name or password. After several attempts, the next one has to wait." : error.message);
      return;
    }
    const { first_api } = await refresh();
    if (location.hash === "#/login") location.hash = first_api === "v3" ? "#/v3/" : "#/keys/";
  };
  return html`<form class="card login" onSubmit=${submit}>
    <h1>Log in</h1>
    <label>Name<input name="name" autocomplete="username" required autofocus /></label>
    <label>Password<input name="password" type="password" autocomplete="current-password" /></label>
    <p class="buttons"><button class="main">Log in</button></p>
    <p class="message" role="alert">${message}</p>
  </form>`;
}

/** Who is logged in. Nothing while authentication is off. */
export function Session({ cluster: { login, v3_login }, refresh }) {
  const leave = () => {
    logOut();
    refresh().catch(() => {});
  };
  if (!login?.is_enabled && !v3_login?.is_enabled) return null;
  const user = login.user || v3_login.user;
  if (!user) return html`<a class="session" href="#/login">Log in</a>`;
  return html`<span class="session">${user} <button onClick=${leave}>Log out</button></span>`;
}

/** In place of v3's data, for a client that may not see it. */
export function V3Closed({ login }) {
  return html`<p class="note">${login.is_enabled ? "The v3 API has authentication. Log in as one of its users." : "Only the v2 API has authentication. Log in as its user root to see v3."}</p>`;
}
