// The registered services, with their instances.

import { useState } from "../libraries/htm/standalone.module.js";
import { usePolled } from "./cluster.js";
import { html } from "./html.js";
import { duration, plural } from "./text.js";

const PAUSE_MS = 1000;
const SHOWN = 1000;

export function Services() {
  const { data: instances, error } = usePolled("/ui/services", {}, PAUSE_MS);
  const [filter, setFilter] = useState("");
  if (!instances) return html`<p class="note">${error?.message ?? "Loading…"}</p>`;
  if (!instances.length) return html`<p class="note">No services are registered. <code>etcdpyctl service run web -- COMMAND</code> runs a program and registers it.</p>`;
  const critical = instances.filter(({ health }) => health === "critical").length;
  const shown = criticalFirst(instances.filter((instance) => matches(instance, filter)));
  return html`
    <section class="verdict ${critical ? "warning" : "good"}">
      <h1>${critical ? `${plural(critical, "instance")} not healthy` : "All services are healthy"}</h1>
      <p>${plural(new Set(instances.map(({ name }) => name)).size, "service")} with ${plural(instances.length, "instance")}</p>
    </section>
    <div class="tools">
      <input type="search" aria-label="Filter" placeholder="Filter by name, address, health, host or tag" value=${filter} onInput=${(event) => setFilter(event.target.value)} />
      ${filter && html`<p class="note" aria-live="polite">${shown.length.toLocaleString("en")} of ${plural(instances.length, "instance")}</p>`}
    </div>
    <section class="card">
      <table aria-label="Services">
        <thead><tr><th>Service</th><th>Address</th><th>Health</th><th class="wide">Host</th><th class="wide">Tags</th><th class="wide">Age</th></tr></thead>
        <tbody>${shown.slice(0, SHOWN).map((instance) => html`<${Row} key=${`${instance.name}/${instance.id}`} ...${instance} />`)}</tbody>
      </table>
    </section>
    ${shown.length > SHOWN && html`<p class="note">These are the first ${SHOWN}.</p>`}`;
}

/** Each word of the filter must occur somewhere. */
function matches(instance, filter) {
  const { name, id, health, host, tags } = instance;
  const text = [name, id, placeOf(instance), health, host, ...tags].join(" ").toLowerCase();
  return filter.toLowerCase().split(/\s+/).every((word) => text.includes(word));
}

function placeOf({ address, port }) {
  return address.includes(":") ? `[${address}]:${port}` : `${address}:${port}`;
}

function criticalFirst(instances) {
  return instances.sort((a, b) => (b.health === "critical") - (a.health === "critical"));
}

function Row({ name, address, port, protocol, health, host, tags, registered, maintenance }) {
  return html`<tr>
    <th scope="row">${name}</th>
    <td>${placeOf({ address, port })}${protocol === "tcp" ? "" : `/${protocol}`}</td>
    <td class=${health === "passing" ? "good" : "bad"}>${health}${maintenance !== undefined && ` (disabled${maintenance && `: ${maintenance}`})`}</td>
    <td class="wide">${host}</td>
    <td class="wide">${tags.join(", ")}</td>
    <td class="wide">${registered ? duration(Math.max(Date.now() / 1000 - registered, 0)) : ""}</td>
  </tr>`;
}
