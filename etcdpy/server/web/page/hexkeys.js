// The keys of v3 are bytes. The page keeps them in hexadecimal, which has the same order and the same prefixes.

const SLASH = "2f";

function bytesOf(key) {
  return key.match(/../g) ?? [];
}

/** For people. In a key that is not UTF-8, the other bytes than ASCII appear as `\xff`. */
export function textOf(key) {
  try {
    return decodeURIComponent(key.replace(/../g, "%$&"));
  } catch {
    return key.replace(/../g, (byte) => (byte < "80" ? String.fromCharCode(parseInt(byte, 16)) : `\\x${byte}`));
  }
}

/** The address of a key, or of a directory. */
export function hashOf(key) {
  const character = (byte) => String.fromCharCode(parseInt(byte, 16));
  return `#/v3/${key.replace(/../g, (byte) => (/[\w./:@-]/.test(character(byte)) ? character(byte) : `%${byte}`))}`;
}

/** The reverse of `hashOf`, for the part after `#/v3/`. */
export function fromPath(path) {
  const hex = (text) => [...new TextEncoder().encode(text)].map((byte) => byte.toString(16).padStart(2, "0")).join("");
  return path.replace(/%([0-9a-f]{2})|[^]/giu, (text, escaped) => escaped?.toLowerCase() ?? hex(text));
}

/** The directories above a key, from the top. Each ends with a slash. */
export function directoriesOf(key) {
  return bytesOf(key).flatMap((byte, i) => (byte === SLASH ? [key.slice(0, 2 * i + 2)] : []));
}

/** The part of a key or a directory below `prefix`. A slash at the end is left out, unless there is nothing else. */
export function nameOf(key, prefix) {
  return textOf(key.slice(prefix.length)).replace(/(?<=.)\/$/s, "") || "(empty name)";
}

/** The keys of a permission, as etcdctl describes them. */
export function rangeOf(key, end) {
  if (!end) return textOf(key);
  if (end === "00") return key <= "00" ? "all keys" : `from ${textOf(key)}`;
  const stem = key.replace(/(ff)+$/, "");
  const afterPrefix = stem.slice(0, -2) + (parseInt(stem.slice(-2), 16) + 1).toString(16).padStart(2, "0");
  return end === afterPrefix ? `prefix ${textOf(key)}` : `from ${textOf(key)} to before ${textOf(end)}`;
}
