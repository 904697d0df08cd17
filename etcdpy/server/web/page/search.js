// The search in keys and values, for both APIs.

import { useEffect, useState } from "../libraries/htm/standalone.module.js";
import { ask } from "./api.js";
import { repeat } from "./cluster.js";
import { html } from "./html.js";
import { plural } from "./text.js";

const TYPING_MS = 150;
const REPEAT_MS = 1000;
const SEARCH_MS = 30_000;

export function SearchBox({ text, onText }) {
  return html`<input type="search" aria-label="Search" placeholder="Search keys and values" value=${text} onInput=${(event) => onText(event.target.value)} />`;
}

export function foundNote({ nodes, is_cut }) {
  return is_cut ? `The first ${nodes.length} results. There are more: type more letters.` : plural(nodes.length, "result");
}

/** The results for `text`, searched again when `live.changes` has risen. Null without a text. */
export function useSearch(path, query, text, live) {
  const [found, setFound] = useState(null);
  useEffect(() => {
    setFound((last) => (text ? last : null));
    if (!text || !live) return undefined;
    let seen = -1;
    let isOver = false;
    let end = () => {};
    const search = async () => {
      const { changes } = live;
      if (seen === changes) return;
      const results = await ask(path, { query: { ...query, text }, signal: AbortSignal.timeout(SEARCH_MS) });
      seen = changes;
      if (!isOver) setFound(results);
    };
    const timer = setTimeout(() => (end = repeat(search, REPEAT_MS)), TYPING_MS);
    return () => {
      isOver = true;
      clearTimeout(timer);
      end();
    };
  }, [JSON.stringify(query), text, live]);
  return text ? found : null;
}
