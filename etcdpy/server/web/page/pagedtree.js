// The v3 keys that the page knows: for each open directory, the pages that were loaded.
// A page is a range of keys. It is loaded again when a key in this range has changed.

import { useEffect, useState } from "../libraries/htm/standalone.module.js";
import { ask } from "./api.js";
import { repeat } from "./cluster.js";
import { nameOf } from "./hexkeys.js";
import { bytes, plural } from "./text.js";

const PAUSE_MS = 400;

/** A key or a directory from the server, as a node of `Tree`. The key `a/` and the directory `a/` need different names. */
export function asNode({ key, count, revision, text, size }) {
  if (count !== undefined) return { key: `${key}/`, hex: key, dir: true, note: plural(count, "key") };
  return { key, hex: key, modifiedIndex: revision, value: text ?? `binary, ${bytes(size)}` };
}

/** `to` is empty for the last page. `nodes` is null until the page is loaded, and `isDue` says that it should be. */
function newPage(from, to, isDue) {
  return { from, to, nodes: null, isDue, requests: 0 };
}

class PagedTree {
  constructor(top, onChange) {
    this.top = top;
    this.onChange = onChange;
    this.directories = new Map([[top, [newPage("", "", true)]]]);
    this.state = null;
    this.error = null;
    this.changes = 0;
  }

  /** Asks what has changed, and loads those pages. */
  async update() {
    try {
      const state = await ask("/ui/v3/changes", { query: { prefix: this.top, since: this.state?.revision ?? 0 } });
      const keys = state.access === this.state?.access ? state.keys : null;
      const isQuiet = keys?.length === 0 && !this.error && state.revision === this.state.revision;
      this.state = state;
      if (keys?.length !== 0) this.changes += 1;
      this.markChanged(keys);
      for (const [prefix, pages] of this.directories) {
        for (const page of pages.filter(({ isDue }) => isDue)) await this.load(prefix, page);
      }
      this.error = null;
      if (isQuiet) return;
    } catch (error) {
      this.error = error;
    }
    this.onChange();
  }

  /** Null means that any key may have changed. */
  markChanged(keys) {
    for (const [prefix, pages] of this.directories) {
      const below = keys?.filter((key) => key.startsWith(prefix));
      for (const page of pages) {
        if (page.nodes && (!below || below.some((key) => key >= page.from && (!page.to || key < page.to)))) page.isDue = true;
      }
    }
  }

  /** If the range has more keys than a page takes, the rest becomes a new page. */
  async load(prefix, page) {
    const request = (page.requests += 1);
    page.isDue = true;
    const { nodes, next } = await ask("/ui/v3/keys", { query: { prefix, from: page.from, to: page.to } });
    const pages = this.directories.get(prefix);
    if (request !== page.requests || !pages?.includes(page)) return;
    const known = page.nodes && new Map(page.nodes.map((node) => [node.key, node]));
    const isChanged = (node) => Boolean(known) && (known.get(node.key)?.isChanged || known.get(node.key)?.modifiedIndex !== node.modifiedIndex);
    if (next) pages.splice(pages.indexOf(page) + 1, 0, newPage(next, page.to, Boolean(known && page.to)));
    Object.assign(page, { nodes: nodes.map(asNode).map((node) => ({ ...node, isChanged: isChanged(node) })), to: next ?? page.to, isDue: false });
    if (!known && !page.from && nodes.length === 1 && page.nodes[0].dir) this.open(nodes[0].key);
    this.onChange();
  }

  /** After a failure, `update` tries again. */
  show(prefix, page) {
    this.load(prefix, page).catch(() => {});
  }

  open(prefix) {
    this.directories.set(prefix, [newPage("", "", true)]);
    this.show(prefix, this.directories.get(prefix)[0]);
  }

  close(prefix) {
    for (const open of this.directories.keys()) if (open.startsWith(prefix)) this.directories.delete(open);
    this.onChange();
  }

  get isLoaded() {
    return Boolean(this.directories.get(this.top)[0].nodes);
  }

  /** All visible rows from top to bottom. A page that is not loaded is one row with the function `load`. */
  rows() {
    const rows = [];
    const visit = (prefix, level) => {
      const pages = this.directories.get(prefix);
      const size = pages.every(({ nodes }) => nodes) ? pages.reduce((sum, { nodes }) => sum + nodes.length, 0) : -1;
      let position = 0;
      for (const page of pages) {
        if (!page.nodes && page.from) rows.push({ node: { key: `${page.from}+` }, name: "More…", level, position: position + 1, size, load: () => this.show(prefix, page) });
        for (const node of page.nodes ?? []) {
          const isOpen = Boolean(node.dir && this.directories.get(node.hex)?.[0].nodes);
          node.name ??= nameOf(node.hex, prefix);
          rows.push({ node, name: node.name, level, position: (position += 1), size, isOpen });
          if (isOpen) visit(node.hex, level + 1);
        }
      }
    };
    visit(this.top, 1);
    return rows;
  }
}

/** The keys that begin with `top`, always up to date. */
export function usePagedTree(top) {
  const [, draw] = useState(0);
  const [tree] = useState(() => new PagedTree(top, () => draw((count) => count + 1)));
  useEffect(() => repeat(() => tree.update(), PAUSE_MS), []);
  return tree;
}
