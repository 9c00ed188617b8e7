// The lab's own controls: its player, options, the lists of tours and actions, and the link to a moment.

import { byId, fill, h } from './dom.js';
import { Player } from './player.js';
import { format } from './run.js';
import { Stage } from './stage.js';
import { current, say, sayOption, t } from './words.js';

const get = async (path) => {
  const response = await fetch(path);
  return response.ok ? response.json() : null;
};

/** Returns the address after the page's name. One that isn't encoded correctly stays as it is. */
function hash() {
  try {
    return decodeURIComponent(location.hash);
  } catch {
    return location.hash;
  }
}

export class LabPanel {
  options = [];
  details = null;

  /** `tell(words)` shows the message that `words()` returns. */
  constructor(lab, act, onChange, tell) {
    Object.assign(this, { lab, act, onChange, tell, player: new Player(lab, () => this.share()), stage: new Stage(lab, onChange) });
    window.addEventListener('popstate', () => this.openAddress());
  }

  async start() {
    this.ready = this.load();
    await this.openAddress();
  }

  async load() {
    const [tours, options] = await Promise.all([get('/lab/tours'), get('/lab/options')]);
    this.stage.tours = tours?.tours ?? [];
    this.options = options?.options ?? [];
  }

  /** Opens what the address names: a run and a moment, `#lab/RUN@SECONDS`, or a step of a tour. */
  async openAddress() {
    await this.ready;
    const [, run = '', at] = /^#lab\/([^@]*)(?:@(\d+(?:\.\d+)?))?/.exec(hash()) ?? [];
    if (run.startsWith('tour=') && await this.stage.open(run)) return;
    this.stage.leave();
    if (run === format(this.lab.run) && !at && this.lab.frame) return;
    await this.lab.open(run, at && Math.round(Number(at) * 1000));
    this.onChange();
  }

  address() {
    return `#lab/${format(this.lab.run)}`;
  }

  /** Records a new path in the browser's history, so that its back button returns to the old one. */
  branched(dropped) {
    history.pushState(null, '', this.address());
    if (dropped) this.tell(() => t('otherPath', dropped));
  }

  async share() {
    history.replaceState(null, '', `${this.address()}@${this.lab.moment}`);
    const isCopied = await navigator.clipboard?.writeText(location.href).then(() => true, () => false);
    this.tell(() => t(isCopied ? 'shared' : 'sharePrompt'));
  }

  /** Opens another run. If it has actions, shows this moment again, so that both runs can be compared. */
  async newRun(run) {
    history.pushState(null, '', `#lab/${format(run)}`);
    await this.lab.open(format(run), run.actions.length ? this.lab.at : undefined);
    this.onChange();
  }

  async loadDetails(node) {
    const key = JSON.stringify([node, this.lab.moment, format(this.lab.run)]);
    if (this.detailsKey === key) return;
    this.detailsKey = key;
    const isWanted = () => this.detailsKey === key;
    const details = node ? await this.lab.details(node, isWanted) : null;
    if (!isWanted()) return;
    this.details = details;
    this.onChange();
  }

  render(selected) {
    this.stage.render();
    byId('player').hidden = !this.lab.frame;
    if (this.lab.frame) this.player.render();
    // While the run plays, the details of a moment would be old at once.
    if (!this.lab.playing || this.shownNode !== selected) this.loadDetails(selected);
    this.shownNode = selected;
    this.renderTours();
    this.renderRun();
    this.renderDetails();
  }

  renderTours() {
    const { tours } = this.stage;
    fill(byId('tab-tours'), JSON.stringify([current(), tours.length]), () => [
      h('p', { class: 'hint' }, t('tourHint')),
      h('ol', { class: 'tours' }, tours.map((tour) => h('li', {},
        h('button', { type: 'button', 'data-tour': tour.id, onclick: () => this.stage.start(tour) }, tour.title[current()])))),
    ]);
  }

  renderRun() {
    const { actions, options } = this.lab.run;
    fill(byId('tab-run'), JSON.stringify([current(), actions, options, this.options.length]), () => {
      const chosen = new Map(options.split(',').filter(Boolean).map((option) => option.split('=')));
      const timers = ['align', 'spread'].map((name) => h('button', {
        type: 'button', 'data-do': name, onclick: () => this.act({ do: name }),
      }, t(name)));
      const list = actions.map(({ at, what }) => h('li', {},
        h('button', { type: 'button', class: 'plain', onclick: () => this.lab.seek(at) }, `${t('seconds', at / 1000)}  `, h('code', {}, what))));
      const fields = this.options.map(({ name, type, default: usual, min, max, help }) => {
        const value = chosen.get(name) ?? usual;
        const input = type === 'switch'
          ? h('input', { type: 'checkbox', name, checked: Boolean(Number(value)) })
          : h('input', { type: 'number', name, min, max, value });
        return h('label', { class: 'option' }, input, h('span', {}, h('code', {}, name), ` ${sayOption(name, help)}`));
      });
      const submit = (event) => {
        event.preventDefault();
        const value = ({ name, type }) => {
          const input = event.target.elements[name];
          return type === 'switch' ? Number(input.checked) : Number(input.value);
        };
        const changed = this.options.filter((option) => value(option) !== Number(option.default));
        this.newRun({ options: changed.map((option) => `${option.name}=${value(option)}`).join(','), actions });
      };
      return [
        this.lab.allowed && h('div', { class: 'row' }, timers),
        h('ol', { class: 'actions' }, list),
        actions.length > 0 && h('button', { type: 'button', onclick: () => this.newRun({ options, actions: [] }) }, t('removeActions')),
        h('h3', {}, t('options')),
        h('form', { id: 'options', onsubmit: submit }, h('button', { class: 'primary' }, t('newRun')), fields),
      ];
    });
  }

  renderDetails() {
    const { details } = this;
    fill(byId('node-details'), JSON.stringify([current(), details]), () => details && [
      h('h3', {}, t('values')),
      h('ul', { class: 'values' }, Object.entries(details.values).map(([key, value]) => h('li', {}, t('read.done', key, value)))),
      h('h3', {}, t('entries')),
      h('ol', { class: 'entries' }, details.entries.map(({ index, term, text: words }) => h('li', {}, `${index} · ${t('term', term)} · ${say(words)}`))),
      h('h3', {}, t('ready')),
      (details.readies ?? []).slice(0, 2).map(({ number, at, fields }) => h('div', { class: 'ready' },
        h('p', { class: 'hint' }, `${number} · ${t('moment', at)}`),
        h('dl', {}, fields.flatMap(({ name, lines }) => [h('dt', {}, h('code', {}, name)), lines.map((line) => h('dd', {}, say(line)))])))),
    ]);
  }
}
