// The first sentence of the page: how many nodes are left, and what that means, or why a run ended.

import { standing, unhealthy } from './cluster.js';
import { byId, fill, h } from './dom.js';
import { marked } from './glossary.js';
import { say, t } from './words.js';

/** Returns the sentence for a state of the cluster, and whether it is good news. */
function sentence(now, health, kind) {
  const [n, present] = [now.voters.length, now.present.length];
  const [next, old] = now.groups;
  if (now.isLost) return ['bad', t('lostMajority', kind === 'lab')];
  if (old) return [now.works ? 'wait' : 'bad', t('changing', old, next, now.works)];
  if (!now.works && present >= now.needed) return ['bad', t('forgetful', present, n, now.forgetful)];
  if (!now.works) return ['bad', t('stuck', present, n, now.needed)];
  if (!now.leader) return ['wait', t('electing', present, n, now.needed)];
  if (now.unhealthy.length) return [health.tolerance == null ? 'bad' : 'wait', t('unhealthy', now.unhealthy, health.tolerance)];
  if (present === n) return ['good', t('healthy', n, now.needed, now.spare)];
  return [now.spare ? 'good' : 'wait', t('degraded', present, n, now.needed, now.spare)];
}

/** Shows the voters as seats. Those that a majority needs are bracketed, unless there are two majorities. */
export function renderHeadline({ frame, faults, connected, verdict, health, kind, allowed }) {
  const place = byId('headline');
  if (verdict) {
    const words = say(verdict);
    const isGood = verdict.endsWith('fulfils all guarantees');
    fill(place, words, () => [
      h('p', { class: `sentence ${isGood ? 'good' : 'bad'}` }, frame ? '' : `${t('mistake')} `, words[0].toUpperCase() + words.slice(1)),
      !frame && h('a', { href: '#lab/' }, t('newRun')),
    ]);
    return;
  }
  if (!frame || !connected) {
    const words = t(frame ? 'disconnected' : 'connecting');
    fill(place, words, () => [h('p', { class: 'sentence' }, words)]);
    return;
  }
  const now = standing(frame, faults);
  // Only a page that controls the nodes sees them all. Elsewhere, empty nodes may be waiting to be added.
  now.isLost ||= now.isEmpty && allowed;
  now.unhealthy = unhealthy(now, health);
  const [mood, [first, second]] = sentence(now, health, kind);
  const key = JSON.stringify([now.voters, now.present, now.forgetful, now.unhealthy, first, second]);
  fill(place, key, () => {
    const { voters, present, forgetful, groups } = now;
    const needed = groups.length > 1 ? 0 : now.needed;
    const counts = (id) => present.includes(id) && !forgetful.includes(id) && !now.unhealthy.includes(id);
    const sorted = [...voters].sort((a, b) => counts(b) - counts(a) || present.includes(b) - present.includes(a) || a - b);
    const seat = (id) => h('span', { class: `seat ${counts(id) ? 'in' : 'out'}` }, present.includes(id) ? id : '✕');
    const seats = [
      needed > 0 && h('span', { class: 'quorum', 'data-word': t('majority') }, sorted.slice(0, needed).map(seat)),
      ...sorted.slice(needed).map(seat),
    ];
    return [
      h('div', { class: `seats ${mood}`, role: 'img', 'aria-label': t('seats', present.length, voters.length, now.needed) }, seats),
      h('p', { class: 'sentence' }, h('strong', {}, first), ' ', marked(second)),
      now.isLost && kind === 'lab' && h('a', { href: '#lab/' }, t('newRun')),
    ];
  });
}
