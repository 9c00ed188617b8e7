// Pure functions on frames: what a cluster can do at a moment.

/** Returns the node with this id. */
export const nodeOf = (frame, id) => frame.nodes.find((node) => node.id === id);

/** Returns the leader of the highest term that runs. */
export function leaderOf(frame) {
  const leaders = frame.nodes.filter((node) => node.state === 'running' && node.role === 'leader');
  return leaders.sort((a, b) => b.term - a.term)[0];
}

/** Returns the newest configuration that any node has applied. */
export function membersOf(frame) {
  const known = frame.nodes.filter((node) => node.conf_state?.voters.length);
  const newest = known.sort((a, b) => b.applied - a.applied || b.term - a.term)[0];
  return newest?.conf_state ?? { voters: [], learners: [], voters_outgoing: [], learners_next: [] };
}

/** Returns the number of voters that must agree. */
export const majority = (voters) => Math.floor(voters.length / 2) + 1;

/** Returns whether messages from a node to another are lost. */
export function isCut(faults, from, to) {
  return faults.some((fault) => fault.kind === 'cut'
    && (fault.from == null || fault.from === from) && (fault.to == null || fault.to === to));
}

/** Returns whether messages pass between two nodes, in both directions. */
export const areLinked = (faults, a, b) => a === b || (!isCut(faults, a, b) && !isCut(faults, b, a));

/**
 * Tells whether the cluster can work: the groups of voters, all voters, those that run and can talk to each
 * other, those of them that lost their memory, how many must agree, by how many they exceed that, whether it
 * has stopped for good, and whether no node has any data. In a joint configuration the weaker group counts.
 *
 * Only the cluster's health tells how many failures it survives.
 */
export function standing(frame, faults = []) {
  const members = membersOf(frame);
  const groups = [members.voters, members.voters_outgoing ?? []].filter((group) => group.length);
  const hasForgotten = (id) => nodeOf(frame, id)?.state === 'wiped'
    || ['blank', 'catching up'].includes(nodeOf(frame, id)?.standing);
  const isNew = frame.nodes.every((node) => !node.commit);
  const runs = (id) => nodeOf(frame, id)?.state === 'running';
  const all = [...new Set(groups.flat())].sort((a, b) => a - b);
  const spareOf = (present) => {
    const remember = present.filter((id) => !hasForgotten(id));
    const spares = (nodes, needed) => groups.map((group) => group.filter((id) => nodes.includes(id)).length - needed(group));
    // Those that remember their votes must be a majority: of the old voters during a change, or one of two
    // voters. In a new cluster it is also enough that all voters agree.
    const memories = (group) => (groups.length === 1 && group.length === 2 ? 1 : majority(group));
    const byMemory = Math.min(...spares(present, majority), spares(remember, memories).at(-1));
    return isNew ? Math.max(byMemory, present.length - all.length) : byMemory;
  };
  let best = { present: [], spare: -Infinity };
  for (const center of all.filter(runs)) {
    const present = all.filter((id) => runs(id) && areLinked(faults, center, id));
    if (spareOf(present) > best.spare) best = { present, spare: spareOf(present) };
  }
  const [group = []] = groups;
  return {
    groups,
    voters: all,
    running: all.filter(runs),
    present: best.present,
    forgetful: best.present.filter(hasForgotten),
    needed: majority(group),
    spare: best.spare,
    works: best.spare >= 0,
    isLost: groups.length > 0 && spareOf(all) < 0,
    isEmpty: !groups.length && frame.nodes.length > 0 && frame.nodes.every((node) => hasForgotten(node.id)),
    leader: leaderOf(frame),
  };
}

/** Returns the term of the entry at an index, from the runs of equal terms. */
export function termAt(node, index) {
  let term = 0;
  for (const [first, of] of node.terms ?? []) {
    if (first > index) break;
    term = of;
  }
  return term;
}

/** Returns how far an entry has got on a node. */
export function stageOf(node, index) {
  if (index <= node.applied) return 'applied';
  if (index <= node.commit) return 'committed';
  return index <= node.durable ? 'durable' : 'new';
}
