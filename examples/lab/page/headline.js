// The first sentence of the page: how many nodes are left, and what that means, or why a run ended.

import { standing } from './cluster.js';
import { byId, fill, h } from './dom.js';
import { marked } from './glossary.js';
import { impaired, sentence } from './health.js';
import { say, t } from './words.js';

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
  const [mood, [first, second]] = sentence(now, health, kind);
  const { unhealthy, unlinked } = impaired(now, health);
  const { voters, running, present, forgetful, groups } = now;
  const counted = (health?.tolerance == null ? present : running).filter((id) => !forgetful.includes(id) && !unhealthy.includes(id));
  fill(place, JSON.stringify([voters, running, counted, unlinked, first, second]), () => {
    const needed = groups.length > 1 ? 0 : now.needed;
    const counts = (id) => counted.includes(id);
    const sorted = [...voters].sort((a, b) => counts(b) - counts(a) || running.includes(b) - running.includes(a) || a - b);
    const look = (id) => (counts(id) ? `in${unlinked.includes(id) ? ' unlinked' : ''}` : 'out');
    const seat = (id) => h('span', { class: `seat ${look(id)}` }, running.includes(id) ? id : '✕');
    const seats = [
      needed > 0 && h('span', { class: 'quorum', 'data-word': t('majority') }, sorted.slice(0, needed).map(seat)),
      ...sorted.slice(needed).map(seat),
    ];
    return [
      voters.length > 0 && h('div', {
        class: `seats ${mood}`, role: 'img', 'aria-label': t('seats', counted.length, voters.length, now.needed),
      }, seats),
      h('p', { class: 'sentence' }, h('strong', {}, first), ' ', marked(second)),
      now.isLost && kind === 'lab' && h('a', { href: '#lab/' }, t('newRun')),
    ];
  });
}
