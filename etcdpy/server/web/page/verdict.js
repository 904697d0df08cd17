// Is the cluster well? One sentence, and what it means.

import { plural } from "./text.js";

const QUOTA_WARNING = 0.8;

/** `level` is `good`, `warning` or `bad`. */
export function verdict({ members, alarms, isLost }, criticalInstances = 0) {
  if (isLost) return { level: "bad", title: "No answer", detail: "This member doesn't answer. The page shows its last state, and tries again." };
  const voters = members.filter((member) => !member.isLearner);
  const healthy = voters.filter((member) => member.healthy).length;
  const majority = Math.floor(voters.length / 2) + 1;
  const slow = members.filter((member) => member.slowDisk).map((member) => member.name).join(", ");
  if (slow && members.some((member) => member.role === "leader" && member.commitsStalled)) {
    return { level: "bad", title: "Writes have stalled", detail: `They wait for the disks of ${slow}.` };
  }
  if (!members.some((member) => member.role === "leader") || healthy < majority) {
    return { level: "bad", title: "No leader", detail: "Nothing can be written until a majority of the members is back." };
  }
  if (alarms.length) return { level: "bad", title: `Alarm: ${kindsOf(alarms)}`, detail: "The v3 API refuses some requests until the alarm is disarmed." };
  if (members.some((member) => member.bytes >= member.quota)) return { level: "bad", title: "The store is full", detail: "It refuses writes." };
  const spare = healthy - majority;
  const ill = members.filter((member) => !member.healthy).map((member) => member.name);
  if (ill.length) {
    const hope = spare ? `and can lose ${spare} more` : "but can't lose another member";
    return { level: "warning", title: `${ill.join(", ")}: not healthy`, detail: `The cluster works, ${hope}.` };
  }
  if (slow) return { level: "warning", title: `${slow}: slow disk`, detail: "Writes stay fast only while a majority of the members has fast disks." };
  if (isAlmostFull({ members })) return { level: "warning", title: "The store is almost full", detail: "Soon, it will refuse writes." };
  if (criticalInstances) {
    return { level: "warning", title: `${plural(criticalInstances, "service instance")} not healthy`, detail: "The cluster itself works. The Services page lists all critical instances." };
  }
  return { level: "good", title: "All is well", detail: spare ? `The cluster keeps working if ${plural(spare, "member fails", "members fail")}.` : "" };
}

export function summary({ members, alarms, isLost }) {
  if (isLost) return "No answer from this member";
  return `${members.filter((member) => member.healthy).length} of ${members.length} members healthy${alarms.length ? `, alarm ${kindsOf(alarms)}` : ""}`;
}

export function isAlmostFull({ members }) {
  return members.some((member) => member.bytes >= member.quota * QUOTA_WARNING);
}

export function hasNoSpaceAlarm({ alarms }) {
  return alarms.some(({ kind }) => kind === "NOSPACE");
}

export function lacksSpace(cluster) {
  return isAlmostFull(cluster) || hasNoSpaceAlarm(cluster);
}

function kindsOf(alarms) {
  return [...new Set(alarms.map(({ kind }) => kind))].join(", ");
}
