// Asks for the state of the cluster every second, while the page is visible.

import { useCallback, useEffect, useRef, useState } from "../libraries/htm/standalone.module.js";
import { ask } from "./api.js";
import { NO_HISTORY, remember } from "./figures.js";

const PAUSE_MS = 800;
const COLOURS = 7;

const UNKNOWN = { members: null, login: null, history: NO_HISTORY, isLost: false };

/** Returns the state and a function that asks again at once. */
export function useCluster() {
  const [cluster, setCluster] = useState(UNKNOWN);
  const requests = useRef(0);
  const refresh = useCallback(async () => {
    const request = (requests.current += 1);
    const show = (change) => request === requests.current && setCluster(change); // an older one may have another login
    try {
      const state = await ask("/ui/members");
      show((last) => next(last, { ...state, members: number(state.members) }));
      return state;
    } catch (error) {
      show((last) => (error.status === 401 ? { ...UNKNOWN, mustLogIn: true } : { ...last, isLost: true }));
      if (error.status === 401) throw error;
      return {};
    }
  }, []);
  useEffect(() => repeat(refresh, PAUSE_MS), []);
  return [cluster, refresh];
}

function next(last, state) {
  return { ...state, isLost: false, history: remember(last.history, last.members ?? [], state.members) };
}

/** Each member keeps its colour, in the table and in the graphs. */
function number(members) {
  return members.map((member, i) => ({ ...member, number: i % COLOURS }));
}

/** The response of a route, asked for again and again: `{ data }` or `{ error }`. It is empty at first, and whenever one
    of `identity` changes. After a change of the query alone, the old response stays until the new one is there. */
export function usePolled(path, query, pause, identity = []) {
  const [state, setState] = useState({});
  useEffect(() => setState({}), [path, ...identity]);
  useEffect(() => {
    let isOver = false;
    const poll = async () => {
      const next = await ask(path, { query }).then((data) => ({ data }), (error) => ({ error }));
      if (!isOver) setState(next);
    };
    const end = repeat(poll, pause);
    return () => {
      isOver = true;
      end();
    };
  }, [path, JSON.stringify(query), ...identity]);
  return state;
}

/** Calls `work` again and again, with a pause after each call, but not while the page is hidden. Returns a function that
    ends it. */
export function repeat(work, pause) {
  let timer;
  let isBusy = false;
  let isOver = false;
  const run = async () => {
    if (isBusy || isOver || document.hidden) return;
    clearTimeout(timer);
    isBusy = true;
    await work().catch(() => {});
    isBusy = false;
    if (!isOver) timer = setTimeout(run, pause);
  };
  document.addEventListener("visibilitychange", run);
  run();
  return () => {
    isOver = true;
    clearTimeout(timer);
    document.removeEventListener("visibilitychange", run);
  };
}
