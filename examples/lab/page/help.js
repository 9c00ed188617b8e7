// The legends below the pictures, and the help.

import { byId, fill, h, s } from './dom.js';
import { marked } from './glossary.js';
import { KINDS, lookOf } from './kinds.js';
import { t } from './words.js';

function shape(kind, words = '') {
  const { path, letter, isReply } = lookOf({ kind, text: words });
  return s('svg', { class: 'shape', viewBox: '-14 -14 28 28', 'aria-hidden': 'true' },
    s('g', { class: `message term-1${isReply ? ' reply' : ''}` }, s('path', { d: path }), s('text', { y: 4 }, letter)));
}

function cell(names, text) {
  return s('svg', { class: 'shape', viewBox: '0 0 27 26', 'aria-hidden': 'true' },
    s('g', { class: `cell ${names}` }, s('rect', { x: 1, y: 1, width: 25, height: 24, rx: 4 }),
      s('text', { x: 13.5, y: 17 }, text), s('path', { class: 'dot', d: 'M8,21.5h11' })));
}

const mark = (name) => s('svg', { class: 'shape small', viewBox: '0 0 16 12', 'aria-hidden': 'true' },
  s('path', { class: name, d: 'M1,1h14l-7,8z' }));

const item = (picture, words) => h('span', { class: 'item' }, picture, h('span', {}, marked(words)));

/** Shows the legends. */
export function renderLegends() {
  fill(byId('legend'), t('language'), () => [
    KINDS.slice(0, 4).map(({ kind, word }) => item(shape(kind), t(`message.${word}`))),
    item(shape('HeartbeatReply'), t('replyLegend')),
  ]);
  fill(byId('log-legend'), t('language'), () => [
    ['new', 'durable', 'committed', 'applied'].map((stage) => item(cell(`${stage} term-1`, 1), t(`stage.${stage}`))),
    ['match', 'next'].map((name) => item(mark(name), t(`mark.${name}`))),
    item('', t('cellHint')),
  ]);
}

/** Opens the help, or closes it. */
export function toggleHelp() {
  const dialog = byId('help');
  if (dialog.open) {
    dialog.close();
    return;
  }
  const keys = [['1 … 9', 'node'], ['w', 'write'], ['s', 'stop'], [t('spaceKey'), 'play'], ['← →', 'step'], ['Page ↓ ↑', 'tour'],
    ['l', 'language'], ['t', 'theme'], ['?', 'help']];
  dialog.setAttribute('aria-label', t('help'));
  dialog.replaceChildren(
    h('h2', {}, t('helpTitle')),
    h('p', {}, t('helpRaft')),
    h('p', {}, t('timerLegend')),
    h('h3', {}, t('helpMessages')),
    h('p', { class: 'legend' }, KINDS.map(({ kind, word }) => item(shape(kind), t(`message.${word}`))),
      item(shape('HeartbeatReply'), t('replyLegend'))),
    h('p', {}, t('helpReal')),
    h('h3', {}, t('helpKeys')),
    h('dl', { class: 'keys' }, keys.flatMap(([key, word]) => [h('dt', {}, h('kbd', {}, key)), h('dd', {}, t(`keys.${word}`))])),
    h('form', { method: 'dialog' }, h('button', { class: 'primary' }, t('close'))),
  );
  dialog.showModal();
}
