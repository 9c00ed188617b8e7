// The health of a cluster, as `GET /cluster/health` reports it, and the sentence for it.

import { areLinked, majority, nodeOf, standing } from './cluster.js';
import { t } from './words.js';

/**
 * Returns the health of a simulated cluster, which has no server to ask, in the form of `GET /cluster/health`. A
 * test compares the two for each link.
 */
export function simulatedHealth(frame, faults) {
  const { groups, voters, running, leader } = standing(frame, faults);
  const faultOf = (node) => {
    if (!running.includes(node?.id)) return 'unreachable';
    if (node.standing !== 'full') return 'catching_up';
    if (!leader || node.leader !== leader.id) return 'no_leader';
    return areLinked(faults, node.id, leader.id) ? null : 'isolated';
  };
  const healthy = voters.filter((id) => !faultOf(nodeOf(frame, id)));
  const spare = (ids) => Math.min(...groups.map((group) => group.filter((id) => ids.includes(id)).length - majority(group)));
  const missing = (id, ids) => ids.filter((other) => !areLinked(faults, id, other)).length;
  // Only voters that all reach each other are sure to elect the next leader.
  const mesh = [...healthy];
  while (mesh.some((id) => missing(id, mesh))) {
    const counts = mesh.map((id) => missing(id, mesh));
    mesh.splice(counts.lastIndexOf(Math.max(...counts)), 1);
  }
  const problems = (id) => {
    const kind = faultOf(nodeOf(frame, id));
    if (kind) return [{ kind, is_fault: true }];
    return missing(id, healthy) ? [{ kind: 'isolated', is_fault: false }] : [];
  };
  return {
    tolerance: healthy.length && spare(healthy) >= 0 ? Math.max(spare(mesh), 0) : null,
    members: voters.map((id) => ({ id, votes: true, problems: problems(id) })),
  };
}

/** The faults that healthy nodes have too, for a moment, while the leader changes. */
const PASSING = ['unreachable', 'bootstrapping', 'no_leader', 'isolated', 'catching_up', 'lagging', 'no_commit'];

/** Returns the running voters that have such a problem. */
function having(now, health, isMeant) {
  const members = health?.members.filter(({ problems }) => problems.some(isMeant)) ?? [];
  return members.map(({ id }) => id).filter((id) => now.running.includes(id));
}

/** Returns the running voters that aren't healthy, and those that lack a link to another member. */
export const impaired = (now, health) => ({
  unhealthy: having(now, health, (problem) => problem.is_fault),
  unlinked: having(now, health, ({ kind }) => kind === 'isolated'),
});

/** Words the health of a cluster that has a healthy majority. */
function tolerating(now, health) {
  const [n, running, { tolerance }] = [now.voters.length, now.running.length, health];
  const { unhealthy, unlinked } = impaired(now, health);
  if (unhealthy.length) return ['wait', t('unhealthy', unhealthy, tolerance)];
  if (unlinked.length) return ['wait', t('unlinked', unlinked, tolerance)];
  if (running === n) return ['good', t('healthy', n, now.needed, tolerance)];
  return [tolerance ? 'good' : 'wait', t('degraded', running, n, now.needed, tolerance)];
}

/**
 * Returns the sentence for a state of the cluster, and whether it is good news. Only the cluster's health says that
 * it works, and how many failures it survives. The standing explains why it has no healthy majority.
 */
export function sentence(now, health, kind) {
  const [n, running, present] = [now.voters.length, now.running.length, now.present.length];
  const [next, old] = now.groups;
  if (now.isLost) return ['bad', t('lostMajority', kind === 'lab')];
  if (!n) return ['wait', t('noMembers')];
  if (old) return [now.works ? 'wait' : 'bad', t('changing', old, next, now.works)];
  if (health?.tolerance != null) return tolerating(now, health);
  if (!now.works && present >= now.needed) return ['bad', t('forgetful', present, n, now.forgetful)];
  if (!now.works && running >= now.needed) return ['bad', t('partitioned', running, n, now.needed)];
  if (!now.works) return ['bad', t('stuck', running, n, now.needed)];
  const broken = having(now, health, (problem) => problem.is_fault && !PASSING.includes(problem.kind));
  if (broken.length) return ['bad', t('unhealthy', broken, null)];
  if (!now.leader) return ['wait', t('electing', present, n, now.needed)];
  if (!health) return ['wait', t('checking', running, n)];
  const silent = having(now, health, ({ kind: name }) => name === 'unreachable');
  if (running - silent.length < now.needed) return ['wait', t('outOfReach', silent)];
  return ['wait', t('unsupported', now.leader.id)];
}
