// The lines in which two texts differ.

import { html } from "./html.js";

const CONTEXT_LINES = 2;
const MOST_COMPARISONS = 4_000_000;
const SHOWN_LINES = 2000;

export function Diff({ before, after, kind }) {
  const lines = withContext(compared(before.split("\n"), after.split("\n")));
  const line = ([sign, text]) => (sign === "+" ? html`<ins>+ ${text}</ins>` : sign === "-" ? html`<del>- ${text}</del>` : `  ${text}\n`);
  return html`<pre tabindex="0" aria-label="Changes" class=${kind}>${lines.slice(0, SHOWN_LINES).map(line)}${lines.length > SHOWN_LINES && "  …"}</pre>`;
}

/** Each line with its sign: "-", "+" or " ". */
function compared(before, after) {
  const shorter = Math.min(before.length, after.length);
  let [start, end] = [0, 0];
  while (start < shorter && before[start] === after[start]) start += 1;
  while (start + end < shorter && before.at(-1 - end) === after.at(-1 - end)) end += 1;
  const middle = edits(before.slice(start, before.length - end), after.slice(start, after.length - end));
  return [...signed(" ", before.slice(0, start)), ...middle, ...signed(" ", before.slice(before.length - end))];
}

/** By the longest common subsequence. Very long parts are replaced as a whole. */
function edits(before, after) {
  if (before.length * after.length > MOST_COMPARISONS) return [...signed("-", before), ...signed("+", after)];
  const common = Array.from({ length: before.length + 1 }, () => new Uint16Array(after.length + 1));
  for (let i = before.length - 1; i >= 0; i -= 1) {
    for (let j = after.length - 1; j >= 0; j -= 1) {
      common[i][j] = before[i] === after[j] ? common[i + 1][j + 1] + 1 : Math.max(common[i + 1][j], common[i][j + 1]);
    }
  }
  const lines = [];
  let [i, j] = [0, 0];
  while (i < before.length && j < after.length) {
    if (before[i] === after[j]) lines.push([" ", before[i++]]), (j += 1);
    else lines.push(common[i + 1][j] >= common[i][j + 1] ? ["-", before[i++]] : ["+", after[j++]]);
  }
  return [...lines, ...signed("-", before.slice(i)), ...signed("+", after.slice(j))];
}

function signed(sign, lines) {
  return lines.map((line) => [sign, line]);
}

/** Replaces the unchanged lines that are far from a change by one "…". */
function withContext(lines) {
  const isNear = (i) => lines.slice(Math.max(i - CONTEXT_LINES, 0), i + CONTEXT_LINES + 1).some(([sign]) => sign !== " ");
  return lines.flatMap((line, i) => (isNear(i) ? [line] : i === 0 || isNear(i - 1) ? [[" ", "…"]] : []));
}
