// The leases of v3, with their keys and their remaining time.

import { useState } from "../libraries/htm/standalone.module.js";
import { usePolled } from "./cluster.js";
import { hashOf, textOf } from "./hexkeys.js";
import { html } from "./html.js";
import { V3Closed } from "./login.js";
import { oneLine, plural } from "./text.js";

const PAUSE_MS = 900;
const FIRST_KEYS = 5;

/** `id` is the first filter. */
export function Leases({ login, id }) {
  return login.is_admitted ? html`<${List} id=${id} />` : html`<${V3Closed} login=${login} />`;
}

function List({ id }) {
  const [{ text, skip }, setQuery] = useState({ text: id, skip: 0 });
  const { data, error } = usePolled("/ui/v3/leases", { text: text.trim(), skip }, PAUSE_MS);
  const turn = (pages) => setQuery({ text, skip: Math.max(skip + pages * data.page_size, 0) });
  return html`
    <div class="tools">
      <input type="search" aria-label="Filter" placeholder="Filter by id" value=${text} onInput=${(event) => setQuery({ text: event.target.value, skip: 0 })} />
      <p class="note">${data ? plural(data.count, "lease") : (error?.message ?? "Loading…")}</p>
      ${data && skip > 0 && html`<button onClick=${() => turn(-1)}>Previous</button>`}
      ${data && skip + data.page_size < data.count && html`<button onClick=${() => turn(1)}>Next</button>`}
    </div>
    ${data?.leases.length > 0 && html`<section class="card">
      <table aria-label="Leases">
        <thead><tr><th>Lease</th><th class="whole">Remaining</th><th class="wide">TTL</th><th>Keys</th></tr></thead>
        <tbody>${data.leases.map((lease) => html`<${Row} key=${lease.id} ...${lease} />`)}</tbody>
      </table>
    </section>`}`;
}

function Row({ id, ttl, remaining, count, keys }) {
  const links = (some) => some.map((key) => html`<a key=${key} href=${hashOf(key)}>${oneLine(textOf(key))}</a>`);
  return html`<tr>
    <th scope="row">${id}</th>
    <td class="whole">${remaining.toLocaleString("en")} s</td>
    <td class="wide whole">${ttl.toLocaleString("en")} s</td>
    <td class="lines">
      ${count ? links(keys.slice(0, FIRST_KEYS)) : "–"}
      ${count > FIRST_KEYS && html`<details>
        <summary>${plural(count - FIRST_KEYS, "more key")}</summary>
        ${links(keys.slice(FIRST_KEYS))}
        ${count > keys.length && html`<span class="note">and ${plural(count - keys.length, "other")}</span>`}
      </details>`}
    </td>
  </tr>`;
}
