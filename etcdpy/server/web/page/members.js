// The members: is the cluster well, who leads it, and how much do they work?

import { Advice } from "./advice.js";
import { Chart } from "./chart.js";
import { html } from "./html.js";
import { Instances, useCritical } from "./services.js";
import { bytes, plural, round } from "./text.js";
import { lacksSpace, verdict } from "./verdict.js";

const CRITICAL_SHOWN = 5;

export function Members({ cluster }) {
  const { members, history, alarms } = cluster;
  const critical = useCritical(cluster);
  const { level, title, detail } = verdict(cluster, critical.length);
  return html`
    <section class="verdict ${level}">
      <h1>${title}</h1>
      <p>${detail}</p>
    </section>
    ${lacksSpace(cluster) && html`<${Advice} cluster=${cluster} />`}
    ${alarms.length > 0 && html`<${Alarms} alarms=${alarms} members=${members} />`}
    <section class="card">
      <table aria-label="Members">
        <thead>
          <tr><th>Name</th><th>Role</th><th>Health</th><th>Behind</th><th class="wide">Reads</th><th class="wide">Writes</th><th class="wide">Store</th><th class="wide">Memory</th><th class="wide">Version</th></tr>
        </thead>
        <tbody>${members.map((member) => html`<${Row} key=${member.id} member=${member} activity=${history.activities.get(member.id)?.at(-1)} />`)}</tbody>
      </table>
    </section>
    ${critical.length > 0 && html`<${Instances} instances=${critical.slice(0, CRITICAL_SHOWN)} />`}
    <${NotCompiled} members=${members} />
    <section class="charts">
      <${Chart} title="Reads per second" unit="" field="reads" ...${{ history, members }} />
      <${Chart} title="Writes per second" unit="" field="writes" ...${{ history, members }} />
      <${Chart} title="Write latency, p99" unit=" ms" field="writing" ...${{ history, members }} />
      <${Chart} title="fsync latency, p99" unit=" ms" field="syncing" ...${{ history, members }} />
    </section>
    <p class="note">The graphs count the requests of both APIs.</p>`;
}

/** A member that is down, or has an older release, doesn't say whether it is compiled. */
function NotCompiled({ members }) {
  const names = members.filter((member) => member.compiled === false).map((member) => member.name);
  return names.length > 0 && html`<section class="card text" aria-label="Not compiled">
    <p><strong>Not compiled: ${names.join(", ")}.</strong> Plain Python is slower. On a server, install the wheel (<code>make wheel</code>) or the image.</p>
  </section>`;
}

const ALARMS = {
  NOSPACE: "The v3 API refuses puts. Free space, then disarm the alarm.",
  CORRUPT: "The v3 API refuses writes. Rebuild this member, then run etcdctl alarm disarm.",
};

function Alarms({ alarms, members }) {
  const nameOf = (id) => members.find((member) => member.id === id)?.name ?? id;
  return html`<section class="card">
    <table aria-label="Alarms">
      <thead><tr><th>Alarm</th><th>Member</th><th>What to do</th></tr></thead>
      <tbody>${alarms.map(({ member, kind }) => html`<tr key=${member + kind}><th scope="row" class="bad whole">${kind}</th><td>${nameOf(member)}</td><td>${ALARMS[kind] ?? ""}</td></tr>`)}</tbody>
    </table>
  </section>`;
}

function Row({ member, activity }) {
  const { name, role, healthy, lag, urls, version, memory, number } = member;
  const rate = (value) => (value == null ? "–" : `${round(value)}/s`);
  return html`<tr class=${role}>
    <th scope="row"><i class="colour${number}"></i>${urls[0] ? html`<a href="${urls[0]}/ui">${name}</a>` : name}</th>
    <td><span class="role">${role}</span></td>
    <td class=${healthy ? "good" : "bad"}>${healthy ? "healthy" : role === "down" ? "no answer" : "no majority"}</td>
    <td>${lag ? plural(lag, "change") : "–"}</td>
    <td class="wide">${rate(activity?.reads)}</td>
    <td class="wide">${rate(activity?.writes)}</td>
    <td class="wide">${member.bytes == null ? "–" : bytes(member.bytes)}${Number.isSafeInteger(member.quota) && ` of ${bytes(member.quota)}`}</td>
    <td class="wide">${memory == null ? "–" : bytes(memory)}</td>
    <td class="wide">${version ?? "–"}</td>
  </tr>`;
}
