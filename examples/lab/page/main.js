// The page: connects a source of frames with the views, and the controls with the source.

import { nodeOf } from './cluster.js';
import { byId, fill, h, prefer, preference, text } from './dom.js';
import { Experiment } from './experiment.js';
import { startGlossary } from './glossary.js';
import { renderHeadline } from './headline.js';
import { renderLegends, toggleHelp } from './help.js';
import { Lab } from './lab.js';
import { LabPanel } from './lab-panel.js';
import { Live } from './live.js';
import { Logs } from './logs.js';
import { LONGEST_DELAY, renderMessage, renderNode } from './panel.js';
import { Scene } from './scene.js';
import { renderTimeline } from './timeline.js';
import { sayReason, switchLanguage, t, translate } from './words.js';

const stillness = matchMedia('(prefers-reduced-motion: reduce)');
const darkness = matchMedia('(prefers-color-scheme: dark)');
const narrowness = matchMedia('(max-width: 600px)');
const sources = document.documentElement.dataset.sources.split(' ');
const isLab = sources[0] === 'lab' || (sources.includes('lab') && location.hash.startsWith('#lab'));

let selected = null;
let message = null;
let opened = 0;
let tab = 'try';
let isDue = true;
const refresh = () => { isDue = true; };

/** The latest result: a function that words it in the current language, its look, and its moment in the lab. */
let result = null;
let isAdding = false;

const source = isLab ? new Lab(refresh, branched) : new Live(refresh);
const lab = isLab ? new LabPanel(source, act, refresh, tell) : null;
const scene = new Scene(byId('cluster'), { onNode: choose, onMessage: chooseMessage });
const logs = new Logs(byId('bars'), choose);
const experiment = new Experiment(source, act, refresh);

function tell(words, look = '') {
  result = { words, look, moment: source.moment };
  refresh();
  return result;
}

function branched(dropped) {
  lab.branched(dropped);
  experiment.forgetFuture();
}

/** Says how an action went. */
function describe(action, { ok, outcome, text: why, index, ms, value, isGradual }) {
  if (action.do === 'write') return t(`write.${outcome}`, index, ms) + (outcome === 'none' ? ` ${t('because', sayReason(why))}` : '');
  if (!ok) return t('failed', sayReason(why));
  if (action.do === 'read') return value == null ? t('read.unset', action.key) : t('read.done', action.key, value);
  return t(isGradual ? 'begun' : 'done');
}

/** Does something to the cluster, and says how it went. */
async function act(action) {
  const isRequest = ['write', 'read'].includes(action.do);
  const waiting = tell(() => t(action.do === 'write' ? 'writing' : 'working'));
  const isValid = action.do !== 'delay' || (Number.isInteger(action.ms) && action.ms >= 1 && action.ms <= LONGEST_DELAY);
  const outcome = isValid ? await source.act(action)
    : { ok: false, text: `a delay must be a whole number of milliseconds from 1 to ${LONGEST_DELAY}` };
  // A later message is worth more than a plain success.
  if (result === waiting || isRequest || !outcome.ok) tell(() => describe(action, outcome), outcome.ok ? 'good' : 'bad');
  return outcome;
}

async function addNode(event) {
  // The second click of a double click would add another node.
  if (event.detail > 1) return;
  isAdding = true;
  await act({ do: 'add' });
  isAdding = false;
  refresh();
}

function open(name) {
  tab = name;
  refresh();
}

function choose(id) {
  if (lab?.stage.tour) return;
  selected = selected === id && tab === 'node' ? null : id;
  open(selected ? 'node' : 'try');
}

function chooseMessage(chosen) {
  if (lab?.stage.tour) return;
  message = message?.id === chosen.id ? null : chosen;
  source.playing = false;
  refresh();
}

function renderTabs() {
  const tabs = [['try', t('tryIt')], ['node', selected ? t('node', selected) : t('peer')]];
  if (lab) tabs.push(['tours', t('tours')], ['run', t('run')]);
  fill(byId('tabs'), JSON.stringify([tab, tabs]), () => tabs.map(([name, words]) => h('button', {
    type: 'button', role: 'tab', id: `to-${name}`, 'data-key': name, 'aria-controls': `tab-${name}`,
    'aria-selected': String(tab === name), tabindex: tab === name ? 0 : -1, onclick: () => open(name),
  }, words)));
  for (const name of ['try', 'node', 'tours', 'run']) byId(`tab-${name}`).hidden = tab !== name;
}

/** Links to the other source, if this server has both. */
function renderSources() {
  const links = sources.length > 1 ? [['live', '#'], ['lab', '#lab/']] : [];
  fill(byId('sources'), t('language'), () => links.map(([name, href]) => h('a', {
    href, 'aria-current': (name === source.kind) && 'page',
  }, t(name))));
}

/** Shows the latest state. Called at most once for each picture. */
function render() {
  if (isLab && opened !== source.opened) {
    // They belong to the run before.
    ({ opened } = source);
    message = null;
    result = null;
    experiment.restart();
  }
  renderSources();
  renderLegends();
  renderHeadline(source);
  renderTabs();
  const { frame, faults } = source;
  byId('token').hidden = !source.needsToken;
  const shown = result?.moment <= source.moment ? result : null;
  text(byId('result'), shown?.words() ?? '');
  byId('result').className = shown?.look ?? '';
  byId('add').hidden = !source.allowed;
  byId('add').disabled = isAdding;
  byId('write').hidden = isLab && !(frame && source.allowed);
  byId('heal').hidden = !faults.some(({ kind }) => kind === 'cut' || kind === 'delay');
  lab?.render(selected);
  if (!frame) return;
  document.body.classList.toggle('disconnected', !source.connected);
  const looked = lab?.stage.look() ?? [];
  const { stream, hasClients } = source;
  scene.update(frame, {
    faults, selected, looked, stream, hasClients, isNarrow: narrowness.matches, still: stillness.matches,
  });
  logs.update(frame, looked);
  renderNode(source, selected, act);
  renderMessage(source, message, act);
  experiment.render();
  renderTimeline(source);
}

function draw() {
  const now = source.now();
  if (isDue) {
    isDue = false;
    render();
  }
  if (source.frame) {
    const canChoose = !source.playing && isLab;
    scene.draw(now, source.flights(), { still: stillness.matches, canChoose, chosen: message?.id });
  }
  requestAnimationFrame(draw);
}

/** Shows the preferred theme, or that of the system. */
function showTheme() {
  document.documentElement.dataset.theme = preference('theme', darkness.matches ? 'dark' : 'light');
}

function switchTheme() {
  prefer('theme', document.documentElement.dataset.theme === 'dark' ? 'light' : 'dark');
  showTheme();
}

function changeLanguage() {
  switchLanguage();
  refresh();
}

function stopOrStart() {
  const node = source.frame && nodeOf(source.frame, selected);
  if (node && source.allowed) act({ do: node.state === 'running' ? 'kill' : 'restart', node: node.id });
}

/** The keys of the stage. A presenter's remote has those that turn pages. */
const STAGE_KEYS = {
  ' ': () => lab.stage.go(1),
  PageDown: () => lab.stage.go(1),
  ArrowRight: () => lab.stage.go(1),
  PageUp: () => lab.stage.go(-1),
  ArrowLeft: () => lab.stage.go(-1),
  Escape: () => lab.stage.end(),
  l: changeLanguage,
  t: switchTheme,
};

const KEYS = {
  '?': toggleHelp,
  l: changeLanguage,
  t: switchTheme,
  w: () => { if (!byId('write').hidden) byId('write').requestSubmit(); },
  s: stopOrStart,
  ...(lab && { ' ': () => lab.player.toggle(), ArrowLeft: () => source.step(-1), ArrowRight: () => source.step(1) }),
};

document.addEventListener('keydown', (event) => {
  const isTaken = event.ctrlKey || event.metaKey || event.altKey || event.defaultPrevented
    || event.target.closest('input:not([type=range]), select, textarea, dialog[open]')
    || (event.key === ' ' && event.target.closest('button, a'))
    || (event.key.startsWith('Arrow') && event.target.closest('input, [role=tablist]'));
  if (isTaken) return;
  const nodes = source.frame?.nodes ?? [];
  const keys = lab?.stage.tour ? STAGE_KEYS : KEYS;
  if (keys[event.key]) {
    event.preventDefault();
    keys[event.key]();
  } else if (keys === KEYS && nodes.some(({ id }) => String(id) === event.key)) choose(Number(event.key));
});
byId('tabs').addEventListener('keydown', (event) => {
  const step = { ArrowLeft: -1, ArrowRight: 1 }[event.key];
  if (!step) return;
  event.preventDefault();
  const tabs = [...byId('tabs').children];
  open(tabs[(tabs.indexOf(event.target) + step + tabs.length) % tabs.length].dataset.key);
  renderTabs();
  byId(`to-${tab}`).focus();
});
byId('language').addEventListener('click', changeLanguage);
byId('theme').addEventListener('click', switchTheme);
byId('help-button').addEventListener('click', toggleHelp);
byId('add').addEventListener('click', addNode);
byId('read').addEventListener('click', () => {
  const { key } = byId('write').elements;
  if (key.reportValidity()) act({ do: 'read', key: key.value });
});
byId('heal').addEventListener('click', () => act({ do: 'heal' }));
byId('write').addEventListener('submit', (event) => {
  event.preventDefault();
  const { key, value } = event.target.elements;
  act({ do: 'write', key: key.value, value: value.value });
});
byId('token').addEventListener('submit', (event) => {
  event.preventDefault();
  source.useToken(event.target.elements.token.value);
});
window.addEventListener('hashchange', () => {
  if (sources.length > 1 && location.hash.startsWith('#lab') !== isLab) location.reload();
});

startGlossary();
showTheme();
darkness.addEventListener('change', showTheme);
narrowness.addEventListener('change', refresh);
translate();
source.start();
lab?.start();
requestAnimationFrame(draw);
