// One key of v3: its value, its revisions, and what each of them changed.

import { useMemo, useState } from "../libraries/htm/standalone.module.js";
import { usePolled } from "./cluster.js";
import { Diff } from "./diff.js";
import { html } from "./html.js";
import { bytes } from "./text.js";
import { Value, formatted, fromServer } from "./value.js";

const PAUSE_MS = 800;

export function Revisions({ hex }) {
  const [query, setQuery] = useState({ newest: 0, chosen: 0 }); // 0 follows the key
  const { data, error } = usePolled("/ui/v3/revisions", { key: hex, ...query }, PAUSE_MS);
  const shown = useMemo(() => data?.chosen && html`<${Version} ...${data} />`, [data?.chosen?.revision, data?.previous?.revision]);
  if (!data) return html`<p class="note">${error?.message ?? "Loading…"}</p>`;
  const { versions, older, chosen, compacted } = data;
  if (!versions.length && !query.newest) return html`<p class="note">This key doesn't exist.</p>`;
  const choose = (revision, i) => setQuery({ ...query, chosen: i || query.newest ? revision : 0 });
  return html`
    <h3>Revisions</h3>
    <ol class="revisions" aria-label="Revisions">
      ${versions.map((version, i) => html`<li key=${version.revision}>
        <button aria-current=${version.revision === chosen?.revision ? "true" : undefined} onClick=${() => choose(version.revision, i)}>
          <span>Revision ${version.revision}</span>${" "}<span class="note">${summary(version)}</span>
        </button>
      </li>`)}
    </ol>
    ${(older || query.newest > 0) && html`<p class="buttons">
      ${query.newest > 0 && html`<button onClick=${() => setQuery({ newest: 0, chosen: 0 })}>Newest</button> `}
      ${older && html`<button onClick=${() => setQuery({ newest: older, chosen: older })}>Older</button>`}
    </p>`}
    ${!older && versions.at(-1)?.version !== 1 && html`<p class="note">Earlier revisions were compacted at revision ${compacted}.</p>`}
    ${shown ?? html`<p class="note">This revision was compacted.</p>`}`;
}

function summary({ version, size }) {
  return version ? `${version === 1 ? "created" : "changed"}, ${bytes(size)}` : "deleted";
}

function Version({ chosen, previous }) {
  const { revision, created, version, lease } = chosen;
  if (!version) return html`<p class="note">Revision ${revision} deleted this key.</p>`;
  return html`
    <${Value} value=${fromServer(chosen.value)} />
    <dl>
      <dt>Created</dt><dd>revision ${created}</dd>
      <dt>Changed</dt><dd>revision ${revision}, version ${version}</dd>
      ${lease && html`<dt>Lease</dt><dd><a href="#/leases/${lease}">${lease}</a></dd>`}
    </dl>
    ${previous?.version > 0 && html`<${Change} before=${previous} after=${chosen} />`}`;
}

function Change({ before, after }) {
  const [old, now] = [before, after].map(({ value }) => formatted(fromServer(value)));
  const isCut = atob(after.value.base64).length < after.value.size;
  return html`
    <h3>Changes since revision ${before.revision}</h3>
    ${before.lease !== after.lease && html`<p>The lease changed from ${before.lease ?? "none"} to ${after.lease ?? "none"}.</p>`}
    ${old.text !== now.text
      ? html`<${Diff} before=${old.text} after=${now.text} kind=${now.kind} />`
      : html`<p class="note">${isCut ? "The shown part is the same." : before.value.base64 === after.value.base64 ? "The value is the same." : "Only white space changed."}</p>`}`;
}
