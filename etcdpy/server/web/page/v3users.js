// The users and roles of v3.

import { usePolled } from "./cluster.js";
import { rangeOf } from "./hexkeys.js";
import { html } from "./html.js";
import { V3Closed } from "./login.js";
import { oneLine } from "./text.js";

const PAUSE_MS = 1500;
const [READ, WRITE, READWRITE] = [0, 1, 2];

export function V3Users({ login, v2Login }) {
  const closed = v2Login.is_enabled ? "Only v2's user root may use the v3 API." : "Every client that reaches the cluster may read and change all keys of v3.";
  return html`
    <section class="verdict ${login.is_enabled || v2Login.is_enabled ? "good" : "warning"}">
      <h1>v3: ${login.is_enabled ? "Authentication is on" : "Authentication is off"}</h1>
      <p>${login.is_enabled ? "Roles decide who may read and change keys." : closed}</p>
    </section>
    ${login.is_admitted ? html`<${Tables} />` : html`<${V3Closed} login=${login} />`}`;
}

function Tables() {
  const { data, error } = usePolled("/ui/v3/users", {}, PAUSE_MS);
  if (!data) return html`<p class="note">${error?.message ?? "Loading…"}</p>`;
  const { users, roles, sees_all } = data;
  return html`
    <section class="card">
      <table aria-label="v3 users">
        <thead><tr><th>User</th><th>Roles</th></tr></thead>
        <tbody>${users.map(([name, roles]) => html`<tr key=${name}><th scope="row">${name}</th><td>${roles.join(", ") || "–"}</td></tr>`)}</tbody>
      </table>
      ${!users.length && html`<p class="note">There are no users.</p>`}
      ${!sees_all && html`<p class="note">Only users with the role root see all users.</p>`}
    </section>
    ${roles.length > 0 && html`<section class="card">
      <table aria-label="v3 roles">
        <thead><tr><th>Role</th><th>May read</th><th>May write</th></tr></thead>
        <tbody>${roles.map((role) => html`<tr key=${role.role}><th scope="row">${role.role}</th><td class="lines">${ranges(role, READ)}</td><td class="lines">${ranges(role, WRITE)}</td></tr>`)}</tbody>
      </table>
    </section>`}`;
}

function ranges({ role, permissions }, wanted) {
  if (role === "root") return "all keys";
  const granted = permissions.filter(([kind]) => kind === wanted || kind === READWRITE);
  return granted.length ? granted.map(([, key, end]) => html`<span>${oneLine(rangeOf(key, end))}</span>`) : "–";
}
