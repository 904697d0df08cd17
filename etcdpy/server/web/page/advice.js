// For a full store: what fills it, and what frees that.

import { textOf } from "./hexkeys.js";
import { html } from "./html.js";
import { askSizes, isPrefix, storeHash, totalOf, usedOf, useReport } from "./reports.js";
import { bytes, oneLine, percent } from "./text.js";
import { hasNoSpaceAlarm, isAlmostFull } from "./verdict.js";

const PAUSE_MS = 3000;
const DEEPEST = 4;

export function Advice({ cluster }) {
  const api = cluster.serves_v2 ? cluster.fullest_api : "v3";
  const disarm = html`<code>etcdpyctl v3 alarm disarm</code>`;
  return html`<section class="card text" aria-label="Advice">
    <${Cause} key=${api + isAlmostFull(cluster)} api=${api} />
    ${hasNoSpaceAlarm(cluster) && html`<p>Once there is space, run ${disarm}.</p>`}
  </section>`;
}

function Cause({ api }) {
  const { data, error } = useReport((signal) => findCause(api, signal), PAUSE_MS);
  if (!data) {
    const reason = error?.status === 401 ? "Log in as root to see the largest prefix." : error ? `The sizes are unknown: ${error.message}.` : "Looking for the largest prefix…";
    return html`<p>In v3, only a compaction frees space. In v2, deleting keys does. ${reason}</p>`;
  }
  const { report, part, path } = data;
  const share = (size) => `${bytes(size)} (${percent(size, usedOf(report))})`;
  const link = ({ row, parent }) => html`<a href=${storeHash(api, isPrefix(row, parent) ? row.prefix : parent)}>${oneLine(textOf(row.prefix))}</a>`;
  const raise = html`raise <code>--quota-backend-bytes</code>`;
  const size = share(report.parts[part]);
  const cures = {
    history: report.compacted === report.revision
      ? html`History takes ${size}. The keys that the newest revision deleted stay: write or delete another key, and compact again.`
      : html`History takes ${size}, so deleting keys frees nothing. Discard it with <code>etcdpyctl v3 compact ${report.revision}</code>, and set <code>--auto-compaction-retention</code>.`,
    v3: html`Current v3 keys take ${size}. Delete those that you don't need and then compact, or ${raise}.`,
    v2: html`v2 keys take ${size}. Delete those that you don't need, or ${raise}.`,
    leases: html`<a href="#/leases">Leases</a> take ${size}. Revoke those that you don't need, or ${raise}.`,
  };
  return html`
    ${Number.isSafeInteger(report.quota) && html`<p>The store uses ${percent(usedOf(report), report.quota)} of its quota.</p>`}
    ${path.length > 0 && html`<p>
      The largest ${api} prefix is ${link(path[0])}, with ${share(totalOf(path[0].row))}.
      ${path.length > 1 && html` In it, ${link(path.at(-1))} has ${share(totalOf(path.at(-1).row))}.`}
    </p>`}
    ${2 * usedOf(report) > report.quota && html`<p>${cures[part]}</p>`}`;
}

/** The largest part of the store, and the path from its largest prefix to the deepest one that still has most of that. */
async function findCause(api, signal) {
  const report = await askSizes(api, "", 1, signal);
  const { v2, v3, history, leases } = report.parts;
  const part = v3 + history >= Math.max(v2, leases) ? (history >= v3 ? "history" : "v3") : v2 >= leases ? "v2" : "leases";
  const path = [];
  let [parent, row] = ["", report.rows[0]];
  while (row && 2 * totalOf(row) > totalOf(path[0]?.row ?? row)) {
    path.push({ row, parent });
    if (path.length === DEEPEST || !isPrefix(row, parent)) break;
    parent = row.prefix;
    [row] = (await askSizes(api, parent, 1, signal)).rows;
  }
  return { report, part, path };
}
