// The simulated cluster as a source. The server replays a run, this module plays it: it keeps the frames from
// the start of the run, so that going back costs nothing. All times are in milliseconds of the simulation.

import { leaderOf, standing } from './cluster.js';
import { simulatedHealth } from './health.js';
import { actionsOf, branch, faultsAt, format, parse } from './run.js';
import { t } from './words.js';

/** The time between two frames of the server. Actions happen at multiples of it. */
const FRAME = 20;
/** The time that one request covers, and the time that is loaded ahead. */
const CHUNK = 4000;
const AHEAD = 2000;
const LONGEST = 300000;
/** The pauses between two requests while the server doesn't answer. */
const SHORTEST_PAUSE = 500;
const LONGEST_PAUSE = 8000;
/** The actions that need a majority, and only begin at once. */
const GRADUAL = ['transfer', 'add', 'remove', 'replace'];

export class Lab {
  kind = 'lab';
  connected = true;
  needsToken = false;
  frame = null;
  events = [];
  faults = [];
  at = 0;
  speed = 0.2;
  playing = false;
  /** The end of the run, if it has one. */
  end = LONGEST;
  error = null;
  /** The number of runs that were opened. */
  opened = 0;
  /** The time at which playing stops. */
  until = Infinity;

  /** `onFrame` is called after each change of the state, `onRun` after each new path. */
  constructor(onFrame, onRun) {
    Object.assign(this, { onFrame, onRun, run: parse(''), frames: [], loaded: 0, flying: new Map(), waiting: [] });
  }

  start() {
    this.last = performance.now();
  }

  /** Returns whether the run can be changed. A recorded run of the simulator can't. */
  get allowed() {
    return !this.run.options.startsWith('simulate=');
  }

  /** The health of the cluster at this moment. */
  get health() {
    return this.frame && simulatedHealth(this.frame, this.faults);
  }

  /** Whether clients send requests in this run. */
  get hasClients() {
    return this.run.actions.some(({ what }) => /^(write|read|lease_read|stale_read)\b/.test(what)) || /(^|,)load=[1-9]/.test(this.run.options);
  }

  /** The moment that is shown, in seconds. */
  get moment() {
    return Math.round(this.at) / 1000;
  }

  /** Why the run can't be shown, or why it has ended. */
  get verdict() {
    return this.error && (!this.frame || this.at >= this.end) ? this.error : null;
  }

  /** The rule that a recorded run breaks at its end, if any. */
  get brokenRule() {
    return /^seed \d+ fails: ([^.]+)/.exec(this.error)?.[1] ?? null;
  }

  clock(at) {
    return t('seconds', at);
  }

  /** Opens a run at a moment. Without one, it plays. */
  async open(text, at) {
    this.run = parse(text);
    this.opened += 1;
    this.forget(0);
    // A write that waits belongs to the old run.
    for (const { resolve } of this.waiting.splice(0)) resolve();
    // The old picture remains until the new one is there.
    this.playing = false;
    const { version } = this;
    // The time line marks the failure of a recorded run.
    if (!this.allowed) await this.reach(LONGEST);
    const start = at ?? await this.beginning();
    if (version !== this.version) return;
    await this.seek(start);
    // Meanwhile, another run may have been opened, or time set going up to a moment.
    if (version === this.version) this.playing = at == null ? this.at < this.end : this.until < Infinity;
  }

  /** Returns where to start: at the failure of a recorded run, or with a leader if the run has no actions. */
  async beginning() {
    if (!this.allowed) return this.brokenRule ? this.end : 0;
    if (this.run.actions.length) return 0;
    await this.reach(CHUNK);
    return (this.frames.find(leaderOf)?.at ?? 0) * 1000;
  }

  /** Removes all frames from a time on. */
  forget(from) {
    const kept = Math.max(0, Math.floor((from - 1) / FRAME) * FRAME);
    this.frames = this.frames.filter((frame) => from > 0 && Math.round(frame.at * 1000) <= kept);
    Object.assign(this, { loaded: kept, loading: null, end: LONGEST, error: null, version: (this.version ?? 0) + 1 });
    this.place = -1;
  }

  async load() {
    const { version, loaded } = this;
    const to = Math.min(loaded + CHUNK, LONGEST);
    const query = new URLSearchParams({ run: format(this.run), from: loaded / 1000, to: to / 1000 });
    const answer = await this.ask(`/lab/frames?${query}`, () => version === this.version);
    if (!answer) return;
    const { frames, error } = answer;
    // The first frame repeats the moment at which the previous request ended.
    this.frames.push(...(frames ?? []).slice(this.frames.length ? 1 : 0));
    this.loaded = to;
    if (error || to === LONGEST) {
      Object.assign(this, { error, end: Math.round((this.frames.at(-1)?.at ?? 0) * 1000), loaded: LONGEST });
    }
    this.loading = null;
  }

  /** Asks the server until it answers, after a longer pause each time. Returns nothing if `isWanted` ends. */
  async ask(path, isWanted) {
    for (let pause = SHORTEST_PAUSE; isWanted(); pause = Math.min(pause * 2, LONGEST_PAUSE)) {
      const answer = await fetch(path).then((response) => response.json()).catch(() => null);
      if (!isWanted()) return null;
      if (this.connected !== Boolean(answer)) {
        this.connected = Boolean(answer);
        this.onFrame();
      }
      if (answer) return answer;
      await new Promise((resume) => { setTimeout(resume, pause); });
    }
    return null;
  }

  /** Loads frames up to a time. */
  async reach(time) {
    const { version } = this;
    while (this.loaded < Math.min(time, LONGEST) && version === this.version) {
      this.loading ??= this.load();
      await this.loading;
    }
  }

  async seek(at) {
    this.until = Infinity;
    this.at = Math.min(Math.max(0, at), LONGEST);
    await this.reach(this.at + FRAME);
    this.at = Math.min(this.at, this.end);
    this.show();
  }

  /** Returns the time in seconds. Moves it on if the run plays. */
  now() {
    const now = performance.now();
    const passed = Math.min(now - this.last, 100);
    this.last = now;
    if (!this.playing) return this.at / 1000;
    if (this.loaded < Math.min(this.at + AHEAD, LONGEST)) this.loading ??= this.load();
    const limit = Math.min(this.loaded, this.end, this.until);
    // While frames are loaded again after an action, the limit is in the past. Time must not go back to it.
    // If somebody waits for an answer and nothing is in flight, there is nothing to miss.
    const speed = this.waiting.length && !this.flying.size ? Math.max(this.speed, 1) : this.speed;
    this.at = Math.max(this.at, Math.min(this.at + passed * speed, limit));
    if (this.at >= Math.min(this.end, this.until)) {
      this.playing = false;
      this.until = Infinity;
      this.settle();
      this.onFrame();
    }
    if (this.frames.length) this.show();
    return this.at / 1000;
  }

  /** Goes at once to the time at which playing would stop. */
  async skip() {
    const { until } = this;
    this.playing = false;
    await this.seek(until);
  }

  /** Shows the latest frame before the current time. */
  show() {
    const seconds = this.at / 1000 + 1e-6;
    let place = this.place ?? -1;
    if (place >= 0 && this.frames[place]?.at > seconds) place = -1;
    const isBack = place === -1;
    if (isBack) {
      this.flying.clear();
      Object.assign(this, { events: [], peeked: 0 });
    }
    const from = place;
    while (this.frames[place + 1]?.at <= seconds) {
      place += 1;
      this.events.push(...this.frames[place].events);
    }
    // The next frame contains the messages that are sent from now on.
    while (this.peeked <= place + 1 && this.peeked < this.frames.length) {
      for (const message of this.frames[this.peeked].messages) this.flying.set(message.id, message);
      this.peeked += 1;
    }
    if (place === from && !isBack) return;
    this.place = place;
    this.frame = this.frames[place] ?? null;
    if (this.frame) this.faults = faultsAt(this.run, this.at, this.frame.nodes.map(({ id }) => id));
    this.settle();
    this.onFrame();
  }

  /** Returns the messages in flight, with their progress from 0 to 1. */
  flights() {
    const now = this.at / 1000;
    const flights = [];
    for (const [id, message] of this.flying) {
      const { sent, arrives } = message;
      const isLost = arrives == null;
      const progress = (now - sent) / (isLost ? 0.05 : Math.max(arrives - sent, 0.001));
      if (progress > (isLost ? 2 : 1)) this.flying.delete(id);
      else if (progress >= 0) flights.push({ message, progress: isLost ? Math.min(progress, 0.25) : progress, lost: isLost });
    }
    return flights;
  }

  /** Moves to the next or the previous moment at which something happens. */
  async step(direction) {
    this.playing = false;
    await this.reach(this.at + AHEAD);
    const times = this.frames.filter((frame) => frame.messages.length || frame.events.length).map((frame) => Math.round(frame.at * 1000));
    const next = direction > 0 ? times.find((time) => time > this.at) : times.findLast((time) => time < this.at);
    await this.seek(next ?? (direction > 0 ? this.at + 100 : 0));
  }

  /** Plays until `look` returns something, and returns that. Returns nothing if the run ends or is left before. */
  async watch(look) {
    const found = look();
    if (found) return found;
    this.playing = true;
    return new Promise((resolve) => { this.waiting.push({ look, resolve }); });
  }

  /** Returns the frame of exactly this time, if anything happens then. */
  frameAt(at) {
    return this.frames.findLast((frame) => Math.round(frame.at * 1000) === at);
  }

  /** Does something to the cluster, now. A client's request waits for a leader, and then for its outcome. */
  async act(action) {
    const refused = (text = this.error ?? 'another run was opened') => ({ ok: false, outcome: 'none', text });
    if (!this.frame) return refused();
    const [isRequest, isGradual] = [['write', 'read'].includes(action.do), GRADUAL.includes(action.do)];
    const works = () => standing(this.frame, this.faults).works;
    if (isGradual && !works()) return refused('no majority of the voters is available');
    if (isRequest && !await this.watch(() => leaderOf(this.frame) || !works())) return refused();
    const at = Math.ceil(this.at / FRAME) * FRAME;
    const refusals = () => this.frameAt(at)?.events.filter((event) => event.kind === 'refusal' && event.at === at / 1000) ?? [];
    const [earlier, { opened, run: before }] = [refusals().length, this];
    const { run, dropped } = branch(before, at, actionsOf(action, this.frame.nodes.map(({ id }) => id)));
    await this.replay(run, at);
    if (opened !== this.opened) return refused();
    if (this.error && this.end <= at) {
      // The server can't replay this action, so the run goes on without it.
      const { error } = this;
      await this.replay(before, at);
      return refused(error.replace(/^character \d+, `.*?`: /, ''));
    }
    this.onRun(dropped);
    const refusal = refusals()[earlier];
    if (refusal) return refused(refusal.text.replace(/^(?:write|read) .*: refused \((.*)\)$/, '$1'));
    return isRequest ? this.outcome(at) : { ok: true, isGradual };
  }

  /** Continues with another run, which differs from this time on. */
  async replay(run, at) {
    this.run = run;
    this.forget(at);
    await this.seek(at);
  }

  /** Plays until the client's latest request of this time has an outcome. */
  async outcome(at) {
    const sent = this.frameAt(at)?.messages.filter((message) => message.kind === 'Request' && message.sent === at / 1000);
    const start = `${sent?.sort((a, b) => a.id - b.id).at(-1)?.text}: `;
    const event = await this.watch(() => this.events.find((one) => one.at >= at / 1000 && one.text.startsWith(start)));
    const [, verdict, text = 'no answer arrived in time'] = /^(done|refused) \((.*)\)$/s.exec(event?.text.slice(start.length)) ?? [];
    const outcome = { done: 'done', refused: 'none' }[verdict] ?? 'unknown';
    const [, word] = /^(?:"(?:[^"\\]|\\.)*"|[^"=]+)=(.+)$/s.exec(text) ?? [];
    const value = verdict === 'done' && word?.startsWith('"') ? JSON.parse(word) : word ?? null;
    return { ok: outcome === 'done', outcome, text, value, index: /^entry (\d+)$/.exec(text)?.[1], ms: event && Math.round(event.at * 1000 - at) };
  }

  /** Tells those who watch what they see. */
  settle() {
    this.waiting = this.waiting.filter(({ look, resolve }) => {
      const found = look();
      if (found || this.at >= this.end) resolve(found);
      return !found && this.at < this.end;
    });
  }

  /** Returns the log and the latest `Ready`s of a node at this moment. */
  async details(node, isWanted) {
    const query = new URLSearchParams({ run: format(this.run), at: this.moment, node });
    const details = await this.ask(`/lab/node?${query}`, isWanted);
    return details?.entries ? details : null;
  }
}
