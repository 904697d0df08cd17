// Users and roles. Each API has its own.

import { useEffect, useState } from "../libraries/htm/standalone.module.js";
import { ask } from "./api.js";
import { repeat } from "./cluster.js";
import { html } from "./html.js";
import { V3Users } from "./v3users.js";

const PAUSE_MS = 1500;

export function Users({ cluster: { login, v3_login, serves_v2 } }) {
  return html`${serves_v2 && html`<${V2Users} login=${login} />`}<${V3Users} login=${v3_login} v2Login=${login} />`;
}

function V2Users({ login }) {
  const [known, setKnown] = useState(null);
  useEffect(() => {
    if (!login.is_administrator) return undefined;
    return repeat(async () => setKnown({ ...(await ask("/v2/auth/users")), ...(await ask("/v2/auth/roles")) }), PAUSE_MS);
  }, [login.is_administrator]);
  return html`
    <section class="verdict ${login.is_enabled ? "good" : "warning"}">
      <h1>v2: ${login.is_enabled ? "Authentication is on" : "Authentication is off"}</h1>
      <p>${login.is_enabled ? "Roles decide who may read and change keys." : "Every client that reaches the cluster may read and change all keys of v2."}</p>
    </section>
    ${login.is_administrator ? known && html`<${Tables} ...${known} />` : html`<${Own} login=${login} />`}`;
}

function Tables({ users, roles }) {
  return html`
    <section class="card">
      <table aria-label="Users">
        <thead><tr><th>User</th><th>Roles</th></tr></thead>
        <tbody>${(users ?? []).map(({ user, roles }) => html`<tr key=${user}><th scope="row">${user}</th><td>${(roles ?? []).map((role) => role.role).join(", ") || "–"}</td></tr>`)}</tbody>
      </table>
      ${!users?.length && html`<p class="note">There are no users.</p>`}
    </section>
    <section class="card">
      <table aria-label="Roles">
        <thead><tr><th>Role</th><th>May read</th><th>May write</th></tr></thead>
        <tbody>${(roles ?? []).map(({ role, permissions: { kv } }) => html`<tr key=${role}><th scope="row">${role}</th><td>${patterns(kv.read)}</td><td>${patterns(kv.write)}</td></tr>`)}</tbody>
      </table>
    </section>`;
}

function Own({ login }) {
  return html`<section class="card">
    <table aria-label="Your permissions">
      <thead><tr><th>User</th><th>May read</th><th>May write</th></tr></thead>
      <tbody><tr><th scope="row">${login.user || "guest"}</th><td>${patterns(login.read)}</td><td>${patterns(login.write)}</td></tr></tbody>
    </table>
    <p class="note">Only users with the role root see all users.</p>
  </section>`;
}

function patterns(keys) {
  return keys?.join(", ") || "–";
}
