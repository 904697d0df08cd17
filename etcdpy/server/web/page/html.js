// The `html` of all views. One invisible character in a key can reverse the text behind it, so that `gpj.exe` reads
// `exe.jpg`. Here, all text gets escapes for such characters, and no view can forget it. Attributes stay as they are:
// they have the addresses of links, and the values that a form saves.

import { html as elements } from "../libraries/htm/standalone.module.js";
import { withEscapes } from "./text.js";

export function html(strings, ...values) {
  return escaped(elements(strings, ...values));
}

function escaped(content) {
  if (typeof content === "string") return withEscapes(content);
  if (Array.isArray(content)) return content.map(escaped);
  if (content?.props?.children) content.props.children = escaped(content.props.children);
  return content;
}
