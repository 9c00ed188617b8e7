// The nodes on a circle, their election timers, and the messages between them.

import { attr, s, text } from './dom.js';
import { isCut, membersOf } from './cluster.js';
import { lookOf } from './kinds.js';
import { current, say, t } from './words.js';

const RADIUS = 40;
const RING = RADIUS + 8;
const AROUND = 2 * Math.PI * RING;
/** The space around the centres of the nodes, for their timers and labels. */
const SPACE = { x: 92, y: RING + 50 };
/** The most messages that are drawn at once. */
const MOST = 60;

/** Returns the places of the nodes on an ellipse. The first one is at the top. On a phone, the ellipse is high. */
function places(ids, isNarrow) {
  const few = isNarrow ? [140, 125] : [185, 112];
  const many = isNarrow ? [165, 190] : [225, 150];
  const [rx, ry] = ids.length < 2 ? [0, 0] : ids.length < 5 ? few : many;
  return new Map(ids.map((id, at) => {
    const angle = (at / ids.length) * 2 * Math.PI - Math.PI / 2;
    return [id, { x: rx * Math.cos(angle), y: ry * Math.sin(angle) }];
  }));
}

/** Returns the part of the plane that contains all places. */
function viewBox(all) {
  const [xs, ys] = [all.map(({ x }) => x), all.map(({ y }) => y)];
  const [left, top] = [Math.min(...xs) - SPACE.x, Math.min(...ys) - SPACE.y];
  return [left, top, Math.max(...xs) + SPACE.x - left, Math.max(...ys) + SPACE.y - top].map(Math.round);
}

export class Scene {
  /** `onNode(id)` and `onMessage(message)` are called when one is chosen. */
  constructor(svg, { onNode, onMessage }) {
    Object.assign(this, { svg, onNode, onMessage, nodes: new Map(), shapes: new Map(), places: new Map() });
    this.links = s('g', { class: 'links', 'aria-hidden': 'true' });
    this.streams = s('g', { class: 'streams', 'aria-hidden': 'true' });
    this.layer = s('g', { class: 'messages' });
    this.disks = s('g', { class: 'nodes' });
    svg.replaceChildren(this.links, this.streams, this.disks, this.layer);
  }

  /** Shows another state of the cluster. */
  update(frame, { faults, selected, looked, stream, hasClients, isNarrow, still }) {
    const ids = frame.nodes.map((node) => node.id);
    const key = [isNarrow, ...ids].join();
    if (this.key !== key) {
      this.key = key;
      this.places = places(ids, isNarrow);
      const box = viewBox([...this.places.values()]);
      attr(this.svg, 'viewBox', box.join(' '));
      // Clients have the number 0.
      this.places.set(0, { x: box[0] + 40, y: box[1] + 34 });
      this.client = this.createClient();
      this.nodes = new Map(ids.map((id) => [id, this.create(id)]));
      this.disks.replaceChildren(...[...this.nodes.values()].map((node) => node.group), this.client);
    }
    const members = membersOf(frame);
    for (const node of frame.nodes) {
      this.updateNode(node, frame, members, selected === node.id, looked.includes(`node:${node.id}`));
    }
    this.client.toggleAttribute('hidden', !hasClients);
    text(this.client.lastChild, t('client'));
    this.updateLinks(ids, faults);
    const followers = frame.nodes.filter(({ id, state }) => state === 'running' && id !== stream?.from && !isCut(faults, stream?.from, id));
    this.updateStreams(stream, followers.map(({ id }) => id), still);
    Object.assign(this, { looked, isBusy: Boolean(stream) });
  }

  create(id) {
    const { x, y } = this.places.get(id);
    // Labels are on the outside, where no messages pass.
    const isAbove = y < -1;
    const parts = {
      timer: s('circle', { class: 'timer', r: RING, 'stroke-dasharray': AROUND, transform: 'rotate(-90)' }),
      number: s('text', { class: 'number', y: 11 }, String(id)),
      mark: s('text', { class: 'mark', y: -17 }),
      role: s('text', { class: 'role', y: isAbove ? -RING - 31 : RING + 25 }),
      facts: s('text', { class: 'facts', 'data-word': 'term', y: isAbove ? -RING - 13 : RING + 43 }),
    };
    parts.group = s('g', {
      class: 'node', role: 'button', tabindex: 0, transform: `translate(${x} ${y})`, 'data-node': id,
      onclick: () => this.onNode(id),
      onkeydown: (event) => {
        if (event.key !== 'Enter' && event.key !== ' ') return;
        event.preventDefault();
        event.stopPropagation();
        this.onNode(id);
      },
    },
    s('circle', { class: 'focus', r: RING + 6 }),
    s('circle', { class: 'track', r: RING }), parts.timer, s('circle', { class: 'disk', r: RADIUS }),
    parts.mark, parts.number, parts.role, parts.facts);
    return parts;
  }

  updateNode(node, frame, members, isSelected, isLooked) {
    const parts = this.nodes.get(node.id);
    const runs = node.state === 'running';
    const isLearner = members.learners.includes(node.id);
    const role = runs ? (isLearner ? 'learner' : node.role || 'unknown') : node.state;
    const names = ['node', `is-${role}`, `term-${(node.term ?? 0) % 6}`];
    if (isSelected) names.push('selected');
    if (isLooked) names.push('looked');
    attr(parts.group, 'class', names.join(' '));
    const marks = { leader: '★', paused: 'Ⅱ', stopped: '✕', wiped: '✕', unreachable: '?' };
    text(parts.mark, marks[role] ?? '');
    text(parts.role, t(`role.${role}`));
    attr(parts.role, 'data-word', role);
    const vote = node.vote ? ` · ${t('votedFor', node.vote)}` : '';
    text(parts.facts, node.term ? `${t('term', node.term)}${vote}` : '');
    attr(parts.group, 'aria-label', `${t('node', node.id)}: ${t(`role.${role}`)}, ${t('term', node.term ?? 0)}${vote}`);
    // The timer counts whole ticks. In between, the arc moves on evenly.
    const timer = runs ? node.election : null;
    if (!timer) parts.election = null;
    else if (parts.election?.elapsed !== timer.elapsed || parts.election.timeout !== timer.timeout) {
      parts.election = { ...timer, since: frame.at, tick: frame.tick_ms / 1000 };
    }
  }

  updateLinks(ids, faults) {
    const key = JSON.stringify([this.key, faults, current()]);
    if (this.linksKey === key) return;
    this.linksKey = key;
    const lines = [];
    for (const from of ids) {
      for (const to of ids.filter((id) => id !== from)) {
        const [a, b] = this.ends(from, to);
        const middle = { x: a.x + (b.x - a.x) * 0.38, y: a.y + (b.y - a.y) * 0.38 };
        const place = { x1: a.x, y1: a.y, x2: b.x, y2: b.y };
        if (isCut(faults, from, to)) {
          const cross = s('text', { class: 'cut', ...middle, dy: 6 }, '✕');
          lines.push(s('line', { class: 'cut', ...place }), cross);
        } else if (from < to) lines.push(s('line', place));
        const slow = faults.find((fault) => fault.kind === 'delay'
          && (fault.from == null || fault.from === from) && (fault.to == null || fault.to === to));
        if (slow) lines.push(s('text', { class: 'slow', ...middle, dy: 4 }, `+${slow.ms} ${t('ms')}`));
      }
    }
    this.links.replaceChildren(...lines);
  }

  /** Shows the entries that flow from a busy leader to its followers, with their number. */
  updateStreams(stream, followers, still) {
    const key = stream && JSON.stringify([stream.from, followers, this.key]);
    if (this.streamsKey !== key) {
      this.streamsKey = key;
      const flows = (stream ? followers : []).map((to) => {
        const [a, b] = this.ends(stream.from, to);
        return [s('line', { x1: a.x, y1: a.y, x2: b.x, y2: b.y }), s('text', { x: (a.x + b.x) / 2, y: (a.y + b.y) / 2 + 4 })];
      });
      this.streams.replaceChildren(...flows.flat());
    }
    if (!stream) return;
    // The stream moves only with the state, because each change of the picture costs the browser a lot.
    this.flow = still ? 0 : ((this.flow ?? 0) + 4) % 12;
    for (const line of this.streams.querySelectorAll('line')) attr(line, 'stroke-dashoffset', -this.flow);
    for (const label of this.streams.querySelectorAll('text')) text(label, t('stream', stream.rate));
  }

  /** Returns where a message leaves a node and where it arrives. Each direction has its own lane. */
  ends(from, to) {
    const space = (id) => (id ? RING : 30);
    const [a, b] = [this.places.get(from), this.places.get(to)];
    const distance = Math.hypot(b.x - a.x, b.y - a.y) || 1;
    const [dx, dy] = [(b.x - a.x) / distance, (b.y - a.y) / distance];
    const move = (place, along) => ({ x: place.x + dx * along - dy * 11, y: place.y + dy * along + dx * 11 });
    return [move(a, space(from)), move(b, -space(to))];
  }

  /**
   * Draws one picture. `flights` are the messages with their progress from 0 to 1. If `still` is set, nothing
   * moves: a message waits in the middle.
   */
  draw(now, flights, { still, canChoose, chosen }) {
    for (const parts of this.nodes.values()) {
      const { election } = parts;
      const since = election && !still && !this.isBusy ? Math.min(Math.max((now - election.since) / election.tick, 0), 1) : 0;
      const share = election ? Math.min((election.elapsed + since) / election.timeout, 1) : 0;
      const offset = Math.round(AROUND * (1 - share) * 2) / 2;
      if (parts.offset !== offset) {
        parts.offset = offset;
        parts.timer.setAttribute('stroke-dashoffset', offset);
      }
    }
    const seen = new Set();
    for (const { message, progress, lost } of flights.slice(-MOST)) {
      if (!this.places.has(message.from) || !this.places.has(message.to) || message.from === message.to) continue;
      // Another run numbers its messages from 1 again.
      const { id, from, to, kind, term } = message;
      const key = [this.key, current(), id, from, to, kind, term, message.text].join();
      seen.add(key);
      const shape = this.shapes.get(key) ?? this.launch(message, key);
      const along = still ? 0.5 : progress;
      const { a, b } = shape;
      shape.group.setAttribute('transform',
        `translate(${(a.x + (b.x - a.x) * along).toFixed(1)} ${(a.y + (b.y - a.y) * along).toFixed(1)})`);
      if (shape.lost !== lost) shape.group.classList.toggle('lost', shape.lost = lost);
      if (shape.canChoose !== canChoose) {
        shape.canChoose = canChoose;
        attr(shape.group, 'tabindex', canChoose ? 0 : -1);
        attr(shape.group, 'aria-hidden', !canChoose);
      }
      const isChosen = chosen === message.id;
      if (shape.isChosen !== isChosen) shape.group.classList.toggle('chosen', shape.isChosen = isChosen);
      const isLooked = this.looked.includes(`message:${message.kind}`);
      if (shape.isLooked !== isLooked) shape.group.classList.toggle('looked', shape.isLooked = isLooked);
    }
    for (const [key, shape] of this.shapes) {
      if (!seen.has(key)) {
        shape.group.remove();
        this.shapes.delete(key);
      }
    }
  }

  createClient() {
    const { x, y } = this.places.get(0);
    return s('g', { class: 'client', transform: `translate(${x} ${y})` },
      s('rect', { x: -34, y: -15, width: 68, height: 30, rx: 8 }), s('text', { y: 5 }));
  }

  launch(message, key) {
    const { path, letter, isReply, refuses } = lookOf(message);
    const [a, b] = this.ends(message.from, message.to);
    const choose = () => this.onMessage(message);
    const [from, to] = [message.from, message.to].map((id) => id || t('client'));
    const words = `${message.kind} ${from} → ${to}${message.term ? `, ${t('term', message.term)}` : ''}: ${say(message.text)}`;
    const names = ['message', `term-${message.term % 6}`, isReply && 'reply', refuses && 'refuses'];
    const group = s('g', {
      class: names.filter(Boolean).join(' '), role: 'button', 'aria-label': words, 'data-message': message.id, 'data-kind': message.kind,
      onclick: choose,
      onkeydown: (event) => {
        if (event.key !== 'Enter' && event.key !== ' ') return;
        event.preventDefault();
        event.stopPropagation();
        choose();
      },
    }, s('title', {}, words), s('circle', { class: 'target', r: 16 }), s('path', { d: path }), s('text', { y: 4 }, letter));
    // A client's messages are few, and say what a run is about.
    const said = /^entry \d+$/.test(message.text) ? t('done') : say(message.kind === 'Refusal' ? message.text.replace(/:.*/, '') : message.text);
    if (!message.from || !message.to) group.append(s('text', { class: 'said', x: 6, y: 28 }, said));
    this.layer.append(group);
    const shape = { group, a, b, lost: false, isChosen: false };
    this.shapes.set(key, shape);
    return shape;
  }
}
