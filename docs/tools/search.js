// Lets the site's search find a pasted error message. site.py appends this file to Zensical's search worker.
//
// Zensical finds only sections that have every word of a query, and has no setting for that. But a real message has the
// user's own names and numbers: `data directory /srv/shop is in use by another process`. So for a query of several
// words, this script ranks all sections with BM25, in which no word is required.
//
// The worker's messages are no public API. requirements-docs.txt pins the version, and tests/docs/test_search.py tries it.
{
  const SETUP = 0, QUERY = 2, RESULT = 3;
  const MIN_WORDS = 3;  // for fewer, Zensical is better, because it completes a word's beginning
  const MAX_RESULTS = 20;
  const K1 = 1.2, B = 0.75;  // BM25's usual parameters
  const MESSAGE_WEIGHT = 3;

  const sum = (values, of) => values.reduce((total, value) => total + of(value), 0);
  const wordsOf = (text) => text.toLowerCase().match(/[\p{L}\p{N}]+/gu) ?? [];
  const withoutMarkup = (html) => html.replace(/<[^>]*>|&#?\w+;/g, (markup) => " ".repeat(markup.length));

  // Each two adjacent words are a term, too, so that their order counts.
  const termsOf = (text) => wordsOf(text).flatMap((word, at, words) => at ? [word, `${words[at - 1]} ${word}`] : [word]);

  function count(terms) {
    const counts = new Map();
    for (const term of terms) counts.set(term, (counts.get(term) ?? 0) + 1);
    return counts;
  }

  // The terms of each message that the troubleshooting page lists in this section, or that messages.py has added to it.
  function messagesOf({ location, text, messages = [] }) {
    const block = location.includes("/troubleshooting.html") && text.match(/^(<pre>.*?<\/pre>\s*)+/s);
    const listed = block ? withoutMarkup(block[0]).trim().split("\n") : [];
    return [...listed, ...messages].map((message) => message.split("…").flatMap(termsOf));  // `…` is a variable part
  }

  class Index {
    constructor(items) {
      this.sections = items.map((item, id) => {
        const text = withoutMarkup(item.text);
        const terms = [withoutMarkup(item.title), text].flatMap(termsOf);
        return { id, text, length: terms.length, counts: count(terms), messages: messagesOf(item) };
      });
      this.sectionsWith = count(this.sections.flatMap(({ counts }) => [...counts.keys()]));
      this.meanLength = sum(this.sections, ({ length }) => length) / items.length;
    }

    rarity = (term) => Math.log(1 + this.sections.length / (this.sectionsWith.get(term) ?? 1));

    bm25({ counts, length }, query) {
      const saturation = K1 * (1 - B + B * length / this.meanLength);
      const shared = [...query].filter((term) => counts.has(term));
      return sum(shared, (term) => this.rarity(term) * counts.get(term) * (K1 + 1) / (counts.get(term) + saturation));
    }

    // The cure comes before pages that only mention a message. The bonus is small unless the query has most of it.
    bonus(message, query) {
      const shared = sum(message.filter((term) => query.has(term)), this.rarity);
      return MESSAGE_WEIGHT * shared * (shared / sum(message, this.rarity)) ** 2;
    }

    score(section, query) {
      return this.bm25(section, query) + Math.max(0, ...section.messages.map((one) => this.bonus(one, query)));
    }

    search(input) {
      const query = new Set(termsOf(input));
      return this.sections
        .map((section) => ({ ...section, score: this.score(section, query) }))
        .filter(({ score }) => score > 0)
        .sort((one, other) => other.score - one.score)
        .slice(0, MAX_RESULTS)
        .map(({ id, text }) => ({ id, matches: [{ field: "text", value: { highlight: highlight(text, query) } }] }));
    }
  }

  // Marks the words that have the same neighbour as in the query. Single words would mark each `the`.
  function highlight(text, query) {
    const words = [...text.matchAll(/[\p{L}\p{N}]+/gu)];
    const isPair = (at) => query.has(`${words[at]?.[0]} ${words[at + 1]?.[0]}`.toLowerCase());
    const marked = words.filter((_, at) => isPair(at - 1) || isPair(at));
    return { ranges: marked.map(({ 0: word, index }) => ({ start: index, end: index + word.length, value: word.length })) };
  }

  const zensical = self.onmessage;
  const post = self.postMessage.bind(self);
  let sections, index;

  // Design notes and test READMEs reuse the manual's headings, such as "Slow disks". List the manual first.
  const isInternal = ({ id }) => /\/DESIGN\.html|\/tests\//.test(sections[id].location);
  self.postMessage = (message) => {
    if (message.type === RESULT) {
      const { items } = message.data;
      message.data.items = [...items.filter((item) => !isInternal(item)), ...items.filter(isInternal)];
    }
    post(message);
  };

  self.onmessage = (event) => {
    const { type, data } = event.data;
    if (type === SETUP) sections = data.items;
    if (type !== QUERY || wordsOf(data.input).length < MIN_WORDS) return zensical(event);
    index ??= new Index(sections);
    const items = index.search(data.input);
    post({ type: RESULT, data: { items, pagination: { total: items.length } } });
  };
}
