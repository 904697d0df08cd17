// The keys of v2: a tree to browse and search, which is always up to date, and the details of one key.

import { useLayoutEffect, useState } from "../libraries/htm/standalone.module.js";
import { Details } from "./details.js";
import { html } from "./html.js";
import { useKeys } from "./livekeys.js";
import { SearchBox, foundNote, useSearch } from "./search.js";
import { lastPart, oneLine, parentOf, plural } from "./text.js";
import { Tree } from "./tree.js";

export function Keys({ directory, login, choice, hasV3 }) {
  const live = useKeys(directory, login);
  const [text, setText] = useState("");
  const [chosen, setChosen] = useState(null);
  const found = useSearch("/ui/search", { below: directory }, text, live);
  useLayoutEffect(() => {
    setChosen(null);
    setText("");
  }, [directory]);

  const rows = found ? found.nodes.map(asRow) : (live?.tree.rows() ?? []);
  const toggle = ({ node, isOpen }) => {
    if (found) location.hash = hashOf(node.key);
    else if (isOpen) live.close(node.key);
    else live.open(node.key);
  };
  return html`
    <div class="tools">
      ${choice}
      <${Path} directory=${directory} />
      <${SearchBox} text=${text} onText=${setText} />
    </div>
    <p class="note" aria-live="polite">${note({ live, found, rows, login, directory, hasV3 })}</p>
    <div class="keys">
      <${Tree} rows=${rows} chosen=${chosen?.key} onChoose=${setChosen} onToggle=${toggle} />
      <${Details} place=${chosen} directory=${directory} version=${versionOf(chosen, live, found)} login=${login} onClose=${() => setChosen(null)} />
    </div>`;
}

/** The index of the chosen key's last change, or null if the key is gone. */
function versionOf(chosen, live, found) {
  if (!chosen) return undefined;
  const result = found?.nodes.find(({ key }) => key === chosen.key);
  return result ? result.modifiedIndex : live?.tree.versionOf(chosen.key);
}

export function hashOf(key) {
  return `#/keys${key.split("/").map(encodeURIComponent).join("/")}`;
}

/** The directories above, as links. */
function Path({ directory }) {
  const names = directory.split("/").filter(Boolean);
  const links = names.map((name, i) => ({ name, key: `/${names.slice(0, i + 1).join("/")}` }));
  return html`<nav aria-label="Directory" class="path">
    <a href="#/keys/">/</a>
    ${links.map(({ name, key }, i) => html`<a key=${key} href=${hashOf(key)} aria-current=${i === links.length - 1 ? "page" : undefined}>${oneLine(name)}</a>`)}
  </nav>`;
}

function note({ live, found, rows, login, directory, hasV3 }) {
  if (live?.error?.status === 404) return "There is no such key.";
  if (live?.error?.status === 401) return html`You may not read ${directory}. <${Readable} login=${login} />`;
  if (live?.error) return `The keys can't be read: ${live.error.message}`;
  if (found) return foundNote(found);
  if (!live?.tree.top) return "Loading…";
  if (!rows.length && hasV3) return html`The v2 API has no keys. <a href="#/v3/">Show those of the v3 API.</a>`;
  return rows.length ? plural(rows.length, "key") : "This directory is empty.";
}

function Readable({ login }) {
  const directories = login.read.filter((pattern) => pattern.endsWith("/*")).map((pattern) => pattern.slice(0, -2));
  return directories.map((key) => html`<a key=${key} href=${hashOf(key)}>${key}</a> `);
}

function asRow(node, i, { length }) {
  return { node: { ...node, place: parentOf(node.key) }, name: lastPart(node.key), level: 1, position: i + 1, size: length, isOpen: false };
}
