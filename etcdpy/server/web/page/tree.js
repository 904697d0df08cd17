// A tree for any number of keys. Of many rows, it draws only those near the visible part.
// Keyboard: https://www.w3.org/WAI/ARIA/apg/patterns/treeview/

import { useEffect, useLayoutEffect, useRef, useState } from "../libraries/htm/standalone.module.js";
import { html } from "./html.js";
import { oneLine } from "./text.js";

const ROW_PIXELS = 32;
const PORTION = 100;
const PORTIONS_AROUND = 3;

/** `rows` are those of a `KeyTree` or a `PagedTree`. `chosen` is the key whose details are shown. */
export function Tree({ rows, chosen, onChoose, onToggle }) {
  const tree = useRef();
  const [active, setActive] = useState(null);
  const visible = useVisiblePortion(tree);
  const lastAt = useRef(0); // the row that takes the place of the active one becomes active
  const foundAt = rows.findIndex(({ node }) => node.key === active);
  const activeAt = foundAt >= 0 ? foundAt : lastAt.current < rows.length ? lastAt.current : 0;
  lastAt.current = activeAt;

  // If the tree has the focus, then its active row has it, also after that row was moved or has disappeared.
  const hasFocus = tree.current?.contains(document.activeElement);
  useLayoutEffect(() => {
    if (hasFocus) tree.current.querySelector("[tabindex='0']")?.focus();
  });

  const go = (to) => setActive(rows[Math.min(Math.max(to, 0), rows.length - 1)].node.key);
  const choose = (row) => {
    if (row.load) return row.load();
    onChoose(row.node);
    if (row.node.dir) onToggle(row);
  };
  const onKeyDown = (event) => {
    const act = !event.ctrlKey && !event.metaKey && !event.altKey && action(event.key, rows, activeAt, { go, choose, onToggle });
    if (!act) return;
    event.preventDefault();
    act();
  };

  const last = Math.ceil(rows.length / PORTION) - 1;
  const near = (portion) => Math.abs(portion - visible) <= PORTIONS_AROUND || portion === Math.floor(activeAt / PORTION);
  const portions = Array.from({ length: last + 1 }, (_, portion) => portion).filter(near);
  return html`<div role="tree" aria-label="Keys" class="tree" ref=${tree} style=${{ height: `${rows.length * ROW_PIXELS}px` }} onKeyDown=${onKeyDown}>
    ${portions.map((portion) => html`<div role="none" key=${portion} class="portion" style=${{ top: `${portion * PORTION * ROW_PIXELS}px` }}>
      ${rows.slice(portion * PORTION, (portion + 1) * PORTION).map((row, i) => html`<${Row}
        key=${row.node.key} row=${row} isActive=${portion * PORTION + i === activeAt} isChosen=${row.node.key === chosen} onFocus=${() => setActive(row.node.key)} onClick=${() => choose(row)} />`)}
    </div>`)}
  </div>`;
}

function Row({ row, isActive, isChosen, onFocus, onClick }) {
  const { node, name, level, position, size, isOpen, load } = row;
  const element = useRef();
  useEffect(() => {
    if (!load) return undefined;
    const observer = new IntersectionObserver(([{ isIntersecting }]) => isIntersecting && load());
    observer.observe(element.current);
    return () => observer.disconnect();
  }, [Boolean(load)]);
  return html`<div role="treeitem" class="row" ref=${element} tabindex=${isActive ? 0 : -1} style=${{ "--level": level }} onFocus=${onFocus} onClick=${onClick}
    aria-level=${level} aria-posinset=${position} aria-setsize=${size} aria-selected=${isChosen} aria-expanded=${node.dir ? isOpen : undefined}>
    <span class="name">${oneLine(name)}</span>${" "}
    ${!node.dir && !load && html`<span key=${node.modifiedIndex} class=${node.isChanged ? "value changed" : "value"}>${oneLine(node.value ?? "")}</span>`}
    ${node.note && html`<span class="value">${node.note}</span>`}
    ${node.place && html`<span class="place">${" "}${oneLine(node.place)}</span>`}
  </div>`;
}

/** What a key on the keyboard does, or undefined. */
function action(key, rows, at, { go, choose, onToggle }) {
  const row = rows[at];
  if (!row) return undefined;
  const parent = () => rows.findLastIndex(({ level }, i) => i < at && level < row.level);
  const actions = {
    ArrowDown: () => go(at + 1),
    ArrowUp: () => go(at - 1),
    PageDown: () => go(at + 10),
    PageUp: () => go(at - 10),
    Home: () => go(0),
    End: () => go(rows.length - 1),
    Enter: () => choose(row),
    " ": () => choose(row),
    ArrowRight: () => (row.node.dir && !row.isOpen ? onToggle(row) : row.isOpen && go(at + 1)),
    ArrowLeft: () => (row.isOpen ? onToggle(row) : parent() >= 0 && go(parent())),
  };
  return actions[key] ?? (key.length === 1 ? () => go(startingWith(key, rows, at)) : undefined);
}

/** The next row whose name begins with this letter. */
function startingWith(letter, rows, at) {
  const fits = ({ name }) => name.toLowerCase().startsWith(letter.toLowerCase());
  const next = rows.findIndex((row, i) => i > at && fits(row));
  return next >= 0 ? next : Math.max(rows.findIndex(fits), 0) || at;
}

/** The number of the portion at the top of the window. */
function useVisiblePortion(tree) {
  const [portion, setPortion] = useState(0);
  useEffect(() => {
    const look = () => setPortion(Math.max(Math.floor(-tree.current.getBoundingClientRect().top / ROW_PIXELS / PORTION), 0));
    addEventListener("scroll", look, { passive: true });
    look();
    return () => removeEventListener("scroll", look);
  }, []);
  return portion;
}
