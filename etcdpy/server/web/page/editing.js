// Changes of keys. Each one names the state that the user has seen, so it never replaces somebody else's change.

import { useEffect, useState } from "../libraries/htm/standalone.module.js";
import { ask, pathOf } from "./api.js";
import { html } from "./html.js";
import { oneLine, withEscapes } from "./text.js";

const COMPARE_FAILED = 101;
const KEY_EXISTS = 105;
const NOT_EMPTY = 108;

/** Changes or deletes a key. */
export function Editor({ node, onSaved }) {
  const [draft, setDraft] = useState(null);
  const [message, setMessage] = useState("");
  const { value, ttl, basedOn } = draft ?? { value: node.value, ttl: node.ttl ?? "", basedOn: node.modifiedIndex };

  const edit = (change) => setDraft({ value, ttl, basedOn, ...change });
  const change = async (method, form, done) => {
    const path = method === "DELETE" ? `${pathOf(node.key)}?prevIndex=${basedOn}` : pathOf(node.key);
    try {
      const answer = await ask(path, { method, form });
      if (method === "PUT") onSaved(answer.node);
      setDraft(null);
      setMessage(done);
    } catch (error) {
      if (error.code !== COMPARE_FAILED) return setMessage(error.message);
      const { node: now } = await ask(pathOf(node.key));
      edit({ basedOn: now.modifiedIndex });
      setMessage(`Nothing was changed, because somebody else was faster. The value is now “${oneLine(now.value)}”. Try again to replace it.`);
    }
  };
  const save = () => change("PUT", { value, prevIndex: basedOn, ...(ttl && { ttl }) }, "Saved.");
  return html`<form onSubmit=${submit(save)}>
    <label>Value<textarea rows="6" value=${value} onInput=${(event) => edit({ value: event.target.value })}></textarea></label>
    <${Escapes} text=${value} />
    <label>Expires after seconds<input type="number" min="1" placeholder="never" value=${ttl} onInput=${(event) => edit({ ttl: event.target.value })} /></label>
    <p class="buttons"><button class="main">Save</button> <button type="button" onClick=${() => change("DELETE", undefined, "")}>Delete</button></p>
    <${Message} text=${message} />
  </form>`;
}

export function NewKey({ directory }) {
  const [name, setName] = useState("");
  const [value, setValue] = useState("");
  const [message, setMessage] = useState("");
  const create = async () => {
    const key = `${directory === "/" ? "" : directory}/${name}`;
    try {
      await ask(pathOf(key), { method: "PUT", form: { value, prevExist: false } });
      setMessage(`Created ${key}.`);
      setName("");
      setValue("");
    } catch (error) {
      setMessage(error.code === KEY_EXISTS ? `${key} exists already. Nothing was changed.` : error.message);
    }
  };
  return html`<form onSubmit=${submit(create)}>
    <h3>New key in ${directory}</h3>
    <label>Name<input required value=${name} onInput=${(event) => setName(event.target.value)} /></label>
    <${Escapes} text=${name} />
    <label>Value<textarea rows="3" value=${value} onInput=${(event) => setValue(event.target.value)}></textarea></label>
    <${Escapes} text=${value} />
    <p class="buttons"><button class="main">Create</button></p>
    <${Message} text=${message} />
  </form>`;
}

/** Only empty directories, so that nobody deletes unseen keys. */
export function DeleteDirectory({ directory }) {
  const [message, setMessage] = useState("");
  const remove = () =>
    ask(`${pathOf(directory)}?dir=true`, { method: "DELETE" }).catch((error) =>
      setMessage(error.code === NOT_EMPTY ? "The directory isn't empty. Delete its keys first." : error.message),
    );
  return html`<p class="buttons"><button onClick=${remove}>Delete directory</button></p><${Message} text=${message} />`;
}

/** A field keeps the real characters. With escapes in it, nobody could tell them from a typed `\u202e`. */
function Escapes({ text }) {
  if (withEscapes(text) === text) return null;
  return html`<p class="note">This field has invisible characters that change the direction of text. It contains:</p>
    <pre tabindex="0" aria-label="With escapes">${text}</pre>`;
}

function Message({ text }) {
  return html`<p class="message" role="alert">${text}</p>`;
}

/** The page never navigates. */
function submit(work) {
  return (event) => {
    event.preventDefault();
    work();
  };
}
