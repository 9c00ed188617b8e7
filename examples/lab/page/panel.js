// The panel of the chosen node: its state in words, and everything that can be done to it.

import { membersOf, nodeOf } from './cluster.js';
import { byId, fill, h } from './dom.js';
import { marked } from './glossary.js';
import { say, sayProblem, sayReason, t } from './words.js';

/** The longest delay of a link, in milliseconds. */
export const LONGEST_DELAY = 10000;

/** Returns the actions that make sense for a node in this state. */
function actionsFor(node, frame) {
  const process = {
    running: ['kill', 'pause', 'wipe'],
    paused: ['resume', 'kill'],
    stopped: ['restart', 'wipe'],
    wiped: ['restart'],
    unreachable: ['restart', 'kill'],
  }[node.state] ?? [];
  const canLead = node.state === 'running' && node.role !== 'leader';
  const isMember = Object.values(membersOf(frame)).some((ids) => Array.isArray(ids) && ids.includes(node.id));
  return [...process, ...(canLead ? ['timeout', 'transfer'] : []), ...(isMember ? ['remove', 'replace'] : [])];
}

function question(key, answer) {
  if (!answer) return null;
  const words = sayReason(answer);
  return [h('dt', {}, t(key)), h('dd', {}, words[0].toUpperCase() + words.slice(1) + (/[.。]$/.test(words) ? '' : t('end')))];
}

function peers(node) {
  if (!node.progress?.length) return null;
  const rows = node.progress.map((peer) => h('tr', { title: sayReason(peer.why_paused) },
    h('th', { scope: 'row' }, peer.id), h('td', {}, peer.match), h('td', {}, peer.next), h('td', {}, t(`peer.${peer.state}`))));
  return h('table', {}, h('caption', {}, t('peers')),
    h('thead', {}, h('tr', {}, ['peer', 'match', 'next', 'peerState'].map((key) => h('th', { scope: 'col' }, marked(t(key)))))),
    h('tbody', {}, rows));
}

/** A form that cuts, delays or repairs the links of a node. */
function links(node, frame, act) {
  const option = (value, words) => h('option', { value }, words);
  const direction = h('select', { 'aria-label': t('direction'), 'data-key': 'direction' },
    ['both', 'outgoing', 'incoming'].map((key) => option(key, t(key))));
  const others = frame.nodes.filter(({ id }) => id !== node.id);
  const other = h('select', { 'aria-label': t('otherNode'), 'data-key': 'other' },
    option('', t('everyNode')), others.map(({ id }) => option(id, t('node', id))));
  const ms = h('input', { type: 'number', min: 1, max: LONGEST_DELAY, value: 300, 'aria-label': t('delayBy'), 'data-key': 'ms' });
  const run = async (what) => {
    const peer = other.value ? Number(other.value) : undefined;
    const more = what === 'delay' ? { ms: Number(ms.value) } : {};
    if (direction.value !== 'incoming') await act({ do: what, from: node.id, to: peer, ...more });
    if (direction.value !== 'outgoing') await act({ do: what, from: peer, to: node.id, ...more });
  };
  const button = (what) => h('button', { type: 'button', 'data-do': what, 'data-key': what, onclick: () => run(what) }, t(`do.${what}`));
  return h('fieldset', {}, h('legend', {}, t('links')), h('div', { class: 'row' }, direction, other),
    h('div', { class: 'row' }, button('cut'), button('heal'), button('delay'), ms, ` ${t('ms')}`));
}

/** Shows the chosen message. In the lab it can be lost or delayed. */
export function renderMessage(source, message, act) {
  const key = message && JSON.stringify([message, t('language')]);
  fill(byId('message'), key, () => {
    if (!message) return [];
    const { id, from, to, kind, term, text: words } = message;
    const button = (action, more) => h('button', {
      type: 'button', 'data-do': action, onclick: () => act({ do: action, id, ...more }),
    }, t(action));
    return [
      h('span', {}, h('strong', {}, kind), ` ${from || t('client')} → ${to || t('client')}${term ? `, ${t('term', term)}` : ''}: ${say(words)}`),
      source.kind === 'lab' && source.allowed && [button('drop'), button('hold', { ms: 500 })],
    ];
  });
}

/** Shows the chosen node. */
export function renderNode(source, selected, act) {
  const { frame, allowed } = source;
  const node = nodeOf(frame, selected);
  const place = byId('node-facts');
  if (!node) {
    fill(place, t('explain'), () => [h('p', { class: 'hint' }, t('explain'))]);
    fill(byId('node-actions'), '', () => []);
    fill(byId('node-links'), '', () => []);
    return;
  }
  // The first line names the leader, and the arc shows the countdown to the next election.
  const whyNot = /^node \d+ leads$|campaigns in \d+ ticks$/.test(node.why_not_leader ?? '') ? '' : node.why_not_leader;
  const problem = source.health?.members.find(({ id }) => id === node.id)?.problems[0];
  const facts = [node.id, node.state, node.role, node.term, node.vote, node.leader, whyNot, node.why_not_committed,
    node.why_read_waits, node.standing, node.progress, problem, t('language')];
  fill(place, JSON.stringify(facts), () => {
    const role = node.state === 'running' ? t(`role.${node.role || 'unknown'}`) : t(`role.${node.state}`);
    const title = h('h2', {}, `${t('node', node.id)}: ${role}`);
    // The last status of a node that is down describes the past.
    if (node.state === 'wiped') return [title, h('p', {}, t('erased'))];
    if (!['running', 'paused'].includes(node.state)) return [title, node.term > 0 && h('p', {}, marked(t('lastTerm', node.term)))];
    return [
      title,
      h('p', {}, marked(node.role === 'leader' ? t('leads', node) : t('facts', node))),
      h('dl', {},
        question('problem', problem && sayProblem(problem)),
        question('whyNotLeader', whyNot),
        question('whyNotCommitted', node.why_not_committed),
        question('whyReadWaits', node.why_read_waits),
        node.standing && node.standing !== 'full' && question('standing', t(`standing.${node.standing}`))),
      peers(node),
    ];
  });
  const actions = actionsFor(node, frame);
  fill(byId('node-actions'), JSON.stringify([node.id, actions, allowed, t('language')]), () => {
    if (!allowed) return [h('p', { class: 'hint' }, t(source.kind === 'lab' ? 'fixed' : 'forbidden'))];
    const buttons = actions.map((action) => h('button', {
      type: 'button', 'data-do': action, 'data-key': action, onclick: () => act({ do: action, node: node.id }),
    }, t(`do.${action}`)));
    return [h('h3', {}, t('actions')), h('div', { class: 'row' }, buttons)];
  });
  // This form remains while the node's state changes, so that no choice gets lost.
  const ids = frame.nodes.map(({ id }) => id);
  fill(byId('node-links'), JSON.stringify([node.id, ids, allowed, t('language')]), () => allowed && [links(node, frame, act)]);
}
