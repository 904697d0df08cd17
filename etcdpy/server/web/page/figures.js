// Rates and percentiles, computed from the differences between two answers of a member.

const KEPT = 300;

/** What happened at a member between two answers, or null if there is nothing to compare, for example after a restart. */
export function activity(before, now) {
  if (!before?.reads || !now?.reads || now.seconds <= before.seconds) return null;
  const seconds = now.seconds - before.seconds;
  return {
    reads: count(before.reads, now.reads) / seconds,
    writes: count(before.writes, now.writes) / seconds,
    writing: percentile(before.writes, now.writes, 0.99),
    syncing: percentile(before.fsyncs, now.fsyncs, 0.99),
  };
}

function count(before, now) {
  return now.at(-1)[1] - before.at(-1)[1];
}

/** The duration in milliseconds that this part of the requests didn't exceed. Null if there were none. */
function percentile(before, now, part) {
  const counts = now.map(([, total], i) => total - before[i][1]);
  const wanted = counts.at(-1) * part;
  if (!wanted) return null;
  const i = counts.findIndex((total) => total >= wanted);
  const bound = (at) => (at < 0 ? 0 : Number(now[at][0]) * 1000);
  const below = i ? counts[i - 1] : 0;
  if (i === counts.length - 1) return bound(i - 1); // longer than the last bound
  return bound(i - 1) + ((wanted - below) / (counts[i] - below)) * (bound(i) - bound(i - 1));
}

/** Adds the latest activity of all members to the history: a list of times, and for each member a list of activities. */
export function remember(history, before, members) {
  const previous = new Map(before.map((member) => [member.id, member]));
  const times = [...history.times, Date.now() / 1000].slice(-KEPT);
  const activities = new Map();
  for (const member of members) {
    const earlier = history.activities.get(member.id) ?? Array(history.times.length).fill(null);
    activities.set(member.id, [...earlier, activity(previous.get(member.id), member)].slice(-KEPT));
  }
  return { times, activities };
}

export const NO_HISTORY = { times: [], activities: new Map() };
