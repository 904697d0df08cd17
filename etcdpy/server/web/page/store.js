// What fills the store: the quota, and the largest prefixes of both APIs.

import { Advice } from "./advice.js";
import { directoriesOf, nameOf, textOf } from "./hexkeys.js";
import { html } from "./html.js";
import { askSizes, isPrefix, Missing, storeHash, totalOf, usedOf, useReport } from "./reports.js";
import { bytes, oneLine, percent } from "./text.js";
import { lacksSpace } from "./verdict.js";

const PAUSE_MS = 3000;
const ROWS = 100;
const PARTS = { v3: "v3 keys", history: "v3 history", leases: "leases", v2: "v2 keys" };

export function Store({ cluster, api, prefix }) {
  const { data, error } = useReport((signal) => askSizes(api, prefix, ROWS, signal), PAUSE_MS);
  const places = [...new Set(["", ...directoriesOf(prefix), prefix])].filter((one) => textOf(one) !== "/");
  return html`
    <div class="tools">
      ${cluster.serves_v2 && html`<nav aria-label="API" class="choice">
        ${["v2", "v3"].map((one) => html`<a href=${storeHash(one, "")} aria-current=${one === api ? "true" : undefined}>${one}</a>`)}
      </nav>`}
      <nav aria-label="Prefix" class="path">
        ${places.map((one, i) => html`<a href=${storeHash(api, one)} aria-current=${one === prefix ? "page" : undefined}>${i ? oneLine(nameOf(one, places[i - 1])) : "All keys"}</a>`)}
      </nav>
    </div>
    ${data ? html`<${Quota} report=${data} />` : html`<${Missing} error=${error} />`}
    ${!prefix && lacksSpace(cluster) && html`<${Advice} cluster=${cluster} />`}
    ${data && html`<${Sizes} api=${api} prefix=${prefix} report=${data} />`}`;
}

function Quota({ report }) {
  const { parts, quota } = report;
  const used = usedOf(report);
  const isLimited = Number.isSafeInteger(quota);
  return html`<section class="card text" aria-label="Quota">
    <h2>${isLimited ? `${bytes(used)} of ${bytes(quota)} (${percent(used, quota)} of the quota)` : `${bytes(used)}, without a quota`}</h2>
    ${isLimited && html`<progress aria-label="Used" max=${quota} value=${used}></progress>`}
    <p class="note">${Object.entries(PARTS).map(([part, title]) => `${title}: ${bytes(parts[part])}`).join(" · ")}</p>
  </section>`;
}

function Sizes({ api, prefix, report }) {
  if (!report.rows.length) return html`<p class="note">There are no ${api} keys here.</p>`;
  const name = (row) => {
    if (row.others) return `(${row.others.toLocaleString("en")} more)`;
    const text = oneLine(textOf(row.prefix));
    return isPrefix(row, prefix) ? html`<a href=${storeHash(api, row.prefix)}>${text}</a>` : text;
  };
  return html`<section class="card">
    <table aria-label="Sizes">
      <thead><tr><th>Prefix</th><th class="whole">Share</th><th class="whole">Current</th>${api === "v3" && html`<th class="whole">History</th>`}<th class="wide">Keys</th></tr></thead>
      <tbody>${report.rows.map((row) => html`<tr>
        <th scope="row">${name(row)}</th>
        <td class="whole">${percent(totalOf(row), usedOf(report))}</td>
        <td class="whole">${bytes(row.bytes)}</td>
        ${api === "v3" && html`<td class="whole">${bytes(row.history_bytes)}</td>`}
        <td class="wide whole">${row.keys.toLocaleString("en")}</td>
      </tr>`)}</tbody>
    </table>
  </section>`;
}
