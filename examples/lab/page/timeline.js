// The timeline of events, and the clients' writes.

import { byId, fill, h, text } from './dom.js';
import { say, t } from './words.js';

const SHOWN = 60;
const MARKS = {
  election: '?', leader: '★', membership: '±', snapshot: 'S', transfer: '→', fault: '!', crash: '✕', write: '✎',
  refusal: '✗',
};

/** Shows the events, newest first. */
export function renderTimeline(source) {
  const { events, frame } = source;
  const latest = events.slice(-SHOWN).reverse();
  fill(byId('events'), JSON.stringify([t('language'), latest]), () => (latest.length
    ? latest.map(({ at, node, kind, text: words }) => h('li', { class: `event is-${kind}` },
      h('span', { class: 'at' }, source.clock(at)),
      h('span', { class: 'mark', 'aria-hidden': 'true' }, words === 'runs again' ? '✓' : MARKS[kind] ?? '·'),
      h('span', {}, node ? `${t('node', node)}: ` : '', say(words))))
    : [h('li', { class: 'hint' }, t('nothingYet'))]));
  const writes = frame?.writes;
  const round = (ms) => (ms < 10 ? ms.toFixed(1) : Math.round(ms));
  text(byId('rate'), writes?.per_second
    ? `${t('perSecond', Math.round(writes.per_second))} · ${t('latency', round(writes.p50_ms), round(writes.p99_ms))}`
    : t('noWrites'));
}
