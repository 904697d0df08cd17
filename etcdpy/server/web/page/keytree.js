// The keys that the page knows: the directories that were opened, and what events change in them.

import { lastPart, parentOf } from "./text.js";

const REMOVALS = new Set(["delete", "expire", "compareAndDelete"]);

/** A loaded directory. `index` is the store's index at that time, `order` its keys in order. */
class Directory {
  constructor(nodes, index) {
    this.nodes = new Map(nodes.map((node) => [node.key, node]));
    this.index = index;
    this.order = [...this.nodes.keys()].sort();
  }

  put(node) {
    if (!this.nodes.has(node.key)) this.order.splice(this.placeOf(node.key), 0, node.key);
    this.nodes.set(node.key, node);
  }

  remove(key) {
    if (this.nodes.delete(key)) this.order.splice(this.placeOf(key), 1);
  }

  placeOf(key) {
    let [from, to] = [0, this.order.length];
    while (from < to) {
      const middle = (from + to) >> 1;
      if (this.order[middle] < key) from = middle + 1;
      else to = middle;
    }
    return from;
  }
}

export class KeyTree {
  constructor() {
    this.top = null;
    this.directories = new Map();
  }

  /** `key` is the top of the tree, and `node` what the API has there. If it is a file, the tree has only this key. */
  loadTop(key, node, index) {
    const isFile = key !== "/" && !node.dir;
    this.top = isFile ? parentOf(key) : key;
    this.load(this.top, isFile ? [node] : node.nodes, index);
  }

  load(key, nodes = [], index) {
    this.directories.set(key, new Directory(nodes, index));
  }

  close(key) {
    for (const open of this.directories.keys()) {
      if (open === key || open.startsWith(`${key}/`)) this.directories.delete(open);
    }
  }

  apply({ action, node }) {
    if (REMOVALS.has(action)) this.remove(node);
    else this.put(node);
  }

  /** A new key may have created several directories. Each loaded one gets the next part of the path. */
  put(node) {
    for (let child = node; ; child = { key: parentOf(child.key), dir: true }) {
      const parent = parentOf(child.key);
      const directory = this.directories.get(parent);
      if (directory && node.modifiedIndex > directory.index && (child === node || !directory.nodes.has(child.key))) {
        directory.put({ ...child, isChanged: true });
      }
      if (parent === "/") return;
    }
  }

  remove({ key, modifiedIndex }) {
    const directory = this.directories.get(parentOf(key));
    if (directory && modifiedIndex <= directory.index) return;
    directory?.remove(key);
    if (key !== this.top) this.close(key);
    else this.load(key, [], modifiedIndex);
  }

  /** The index of a key's last change. Null if it doesn't exist, and undefined if its directory isn't loaded. */
  versionOf(key) {
    const directory = this.directories.get(parentOf(key));
    return directory && (directory.nodes.get(key)?.modifiedIndex ?? null);
  }

  /** All visible keys from top to bottom, with their place in the tree. */
  rows() {
    const rows = [];
    const visit = ({ nodes, order }, level) =>
      order.forEach((key, i) => {
        const open = this.directories.get(key);
        rows.push({ node: nodes.get(key), name: lastPart(key), level, position: i + 1, size: order.length, isOpen: Boolean(open) });
        if (open) visit(open, level + 1);
      });
    if (this.top) visit(this.directories.get(this.top), 1);
    return rows;
  }
}
