// The clients of all members over the last minute.

import { ask } from "./api.js";
import { html } from "./html.js";
import { Missing, useReport } from "./reports.js";
import { bytes, oneLine, plural } from "./text.js";

const PAUSE_MS = 2000;
const ROWS = 200;
const DETAILS = ["Member", "Requests", "In", "Out", "Connections", "Watches", "Throttled"];

export function Clients() {
  const { data, error } = useReport((signal) => ask("/ui/clients", { signal }), PAUSE_MS);
  if (!data) return html`<${Missing} error=${error} />`;
  const { rows, missing } = data;
  return html`
    <p class="note">${plural(rows.length, "client")} in the last minute, by CPU time.${rows.length > ROWS && ` These are the first ${ROWS}.`}</p>
    ${Object.entries(missing).map(([member, reason]) => html`<p class="warning">The clients of ${member} are missing: ${reason}.</p>`)}
    <section class="card">
      <table aria-label="Clients">
        <thead><tr><th>Client</th><th class="whole">CPU</th><th class="whole">Costliest method</th>${DETAILS.map((title) => html`<th class="wide whole">${title}</th>`)}</tr></thead>
        <tbody>${rows.slice(0, ROWS).map((row) => html`<${Row} ...${row} />`)}</tbody>
      </table>
    </section>`;
}

function Row({ member, host, user, agent, cpu_seconds, method, requests, bytes_in, bytes_out, connections, watches, throttled }) {
  const details = [member, requests, bytes(bytes_in), bytes(bytes_out), connections, watches, throttled];
  return html`<tr>
    <th scope="row" class="lines"><span>${user && `${oneLine(user)} at `}${host || "Unix socket"}</span> <span class="note">${oneLine(agent)}</span></th>
    <td class="whole">${cpu_seconds.toFixed(3)} s</td>
    <td>${oneLine(method) || "–"}</td>
    ${details.map((value) => html`<td class="wide whole">${value.toLocaleString("en")}</td>`)}
  </tr>`;
}
