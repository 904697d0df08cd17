// Reports are only for root, and may cost the member seconds.

import { useEffect, useState } from "../libraries/htm/standalone.module.js";
import { ask } from "./api.js";
import { repeat } from "./cluster.js";
import { hashOf, textOf } from "./hexkeys.js";
import { html } from "./html.js";

const TIMEOUT_MS = 60_000;
const REST_FACTOR = 20;

/** The result of `load(signal)`, again and again: `{ data }` or `{ error }`. After a slow report it rests longer, so an
    open page takes at most a twentieth of the member's time. */
export function useReport(load, pause) {
  const [state, setState] = useState({});
  useEffect(() => {
    const closed = new AbortController();
    let due = 0;
    const end = repeat(async () => {
      const begun = performance.now();
      if (begun < due) return;
      const signal = AbortSignal.any([closed.signal, AbortSignal.timeout(TIMEOUT_MS)]);
      const next = await load(signal).then((data) => ({ data }), (error) => ({ error }));
      if (next.data) due = begun + REST_FACTOR * (performance.now() - begun);
      if (!closed.signal.aborted) setState(next);
    }, pause);
    return () => {
      closed.abort();
      end();
    };
  }, []);
  return state;
}

/** In place of a report. */
export function Missing({ error }) {
  return html`<p class="note">${error?.status === 401 ? "Log in as root to see this." : (error?.message ?? "Loading…")}</p>`;
}

export function askSizes(api, prefix, limit, signal) {
  return ask(api === "v3" ? "/ui/v3/sizes" : "/ui/sizes", { query: { prefix, limit }, signal });
}

export function usedOf({ parts }) {
  return Object.values(parts).reduce((sum, part) => sum + part);
}

export function totalOf(row) {
  return row.bytes + row.history_bytes;
}

/** Whether a row has rows of its own. */
export function isPrefix(row, parent) {
  return row.prefix !== parent && textOf(row.prefix).endsWith("/");
}

export function storeHash(api, prefix) {
  return hashOf(prefix).replace("#/v3/", `#/store/${api}/`);
}
