// The value of one key. Users with the permission can change it here, and create new keys.

import { useEffect, useState } from "../libraries/htm/standalone.module.js";
import { ask, pathOf } from "./api.js";
import { DeleteDirectory, Editor, NewKey } from "./editing.js";
import { html } from "./html.js";
import { mayWrite } from "./permissions.js";
import { duration, oneLine, parentOf } from "./text.js";
import { Value, formatted, fromServer, fromText, isBinary } from "./value.js";

/** `place` is the chosen node, or null: then the directory counts. `version` changes with the key, and is null when it's gone. */
export function Details({ place, directory, version, login, onClose }) {
  if (!place) {
    const isUseful = mayWrite(login, childOf(directory));
    return html`<aside class="details idle">
      ${isUseful ? html`<${NewKey} directory=${directory} />` : html`<p class="note">Choose a key to see its value.</p>`}
    </aside>`;
  }
  return html`<${Panel} title=${place.key} onClose=${onClose}>
    ${place.dir ? html`<${Folder} key=${place.key} place=${place} login=${login} />` : html`<${File} key=${place.key} place=${place} version=${version} login=${login} />`}
  <//>`;
}

export function Panel({ title, onClose, children }) {
  return html`<aside class="details" aria-label="Details" onKeyDown=${(event) => event.key === "Escape" && onClose()}>
    <a class="close" href=${location.hash} onClick=${(event) => (event.preventDefault(), onClose())}>Close</a>
    <h2>${oneLine(title, Infinity)}</h2>
    ${children}
  </aside>`;
}

function childOf(directory) {
  return directory === "/" ? "/x" : `${directory}/x`;
}

function Folder({ place, login }) {
  return html`
    <p><a href=${`#/keys${place.key.split("/").map(encodeURIComponent).join("/")}`}>Show only this directory</a></p>
    ${mayWrite(login, childOf(place.key)) && html`<${NewKey} directory=${place.key} />`}
    ${mayWrite(login, place.key) && html`<${DeleteDirectory} directory=${place.key} />`}`;
}

function File({ place, version, login }) {
  const [node, setNode] = useState(null);
  const [error, setError] = useState(null);
  const show = (next) => setNode((last) => (last?.modifiedIndex > next.modifiedIndex ? last : next));
  useEffect(() => {
    if (version === null) return;
    ask(pathOf(place.key)).then(({ node }) => show(node), setError);
  }, [place.key, version]);
  if (version === null) return html`<p class="note">This key doesn't exist any more.</p>`;
  if (!node) return html`<p class="note">${error ? error.message : "Loading…"}</p>`;
  return html`
    <${Content} node=${node} isEditable=${mayWrite(login, node.key)} onSaved=${show} />
    <dl>
      ${node.ttl && html`<dt>Expires in</dt><dd><${Countdown} until=${node.expiration} /></dd>`}
      <dt>Created</dt><dd>index ${node.createdIndex}</dd>
      <dt>Changed</dt><dd>index ${node.modifiedIndex}</dd>
      <dt>Directory</dt><dd>${parentOf(node.key)}</dd>
    </dl>`;
}

/** The API has replaced bytes that are not UTF-8, so the real ones need another request. */
function Content({ node, isEditable, onSaved }) {
  const [exact, setExact] = useState(null);
  const isReplaced = node.value.includes("\ufffd");
  useEffect(() => {
    if (isReplaced) ask("/ui/value", { query: { key: node.key } }).then((value) => setExact(fromServer(value)), () => {});
  }, [node.key, node.modifiedIndex]);
  const value = isReplaced ? exact : fromText(node.value);
  if (!value) return html`<p class="note">Loading…</p>`;
  if (!isEditable) return html`<${Value} value=${value} />`;
  if (isReplaced || node.value.includes("\r") || isBinary(value)) return html`<${Value} value=${value} /><p class="note">This value isn't plain text, so it can't be changed here.</p>`;
  const { kind, text } = formatted(value);
  return html`<${Editor} node=${node} onSaved=${onSaved} />${kind === "JSON" && html`<pre tabindex="0" aria-label="Formatted JSON">${text}</pre>`}`;
}

function Countdown({ until }) {
  const left = () => Math.max((Date.parse(until) - Date.now()) / 1000, 0);
  const [seconds, setSeconds] = useState(left);
  useEffect(() => {
    const timer = setInterval(() => setSeconds(left), 1000);
    return () => clearInterval(timer);
  }, [until]);
  return duration(seconds);
}
