// The running cluster as a source: frames from `/watch`, actions through the HTTP API.

import { isCut, leaderOf, membersOf, nodeOf } from './cluster.js';

/** The least time that a message is shown, in seconds. Real ones are too quick to be seen. */
const SHOWN = 0.55;
/** The least time between two heartbeats that are shown on a link, in seconds. */
const CALM = 1;
/** The writes a second from which on a stream takes the place of single messages, and below which it ends. */
const BUSY = 30;
const QUIET = 15;
/** Messages that a busy cluster always sends. */
const ROUTINE = /^(AppendEntries|Heartbeat|Propose|ReadIndex)/;
const KEPT = 300;
/** The pauses between two requests for the health, in milliseconds. The short one applies without a majority. */
const HEALTH_PAUSE = 1000;
const SHORT_HEALTH_PAUSE = 250;
const HEALTH_TIMEOUT = 5000;
/** The longest value that is shown in full, in characters. */
const LONGEST_VALUE = 1000;
const UNANSWERED = 'the server doesn\'t respond';

export class Live {
  kind = 'live';
  frame = null;
  events = [];
  faults = [];
  /** The response to `GET /cluster/health`, unless the cluster has changed since the request. */
  health = null;
  /** The leader and the writes a second, if there are too many for single messages. */
  stream = null;
  allowed = false;
  connected = false;
  needsToken = false;
  /** A running cluster has no past to return to. */
  moment = 0;

  /** `onFrame` is called after each change. */
  constructor(onFrame) {
    this.onFrame = onFrame;
    this.messages = new Map();
    /** The time of the latest heartbeat that was shown, by its link. */
    this.shown = new Map();
    this.token = sessionStorage.getItem('raft-kv.token') ?? '';
  }

  start() {
    this.stopped = new AbortController();
    this.watch(this.stopped.signal);
    this.pollHealth(this.stopped.signal);
  }

  close() {
    this.stopped.abort();
    this.outdated.abort();
  }

  /** Returns the time in seconds, on the clock of the source. */
  now() {
    return performance.now() / 1000 - (this.offset ?? 0);
  }

  /** Returns the time of day of a moment. */
  clock(at) {
    return new Date(Date.now() - (this.now() - at) * 1000).toLocaleTimeString('en-GB');
  }

  useToken(token) {
    sessionStorage.setItem('raft-kv.token', token);
    this.token = token;
    this.close();
    this.start();
  }

  request(path, options = {}) {
    const headers = { ...options.headers, ...(this.token && { authorization: `Bearer ${this.token}` }) };
    return fetch(path, { ...options, headers });
  }

  async watch(signal) {
    while (!signal.aborted) {
      try {
        await this.loadFaults();
        const response = await this.request('/watch', { signal });
        this.needsToken = response.status === 401 || response.status === 403;
        if (response.ok) await this.read(response.body.pipeThrough(new TextDecoderStream()).getReader());
      } catch {
        // The server is gone. Its return is a new connection.
      }
      if (signal.aborted) return;
      this.connected = false;
      this.onFrame();
      await new Promise((resume) => { setTimeout(resume, 1000); });
    }
  }

  async pollHealth(signal) {
    while (!signal.aborted) {
      this.outdated = new AbortController();
      const outdated = this.outdated.signal;
      const limit = setTimeout(() => this.outdated.abort(), HEALTH_TIMEOUT);
      const runs = this.connected && this.frame.nodes.some(({ state }) => state === 'running');
      const asked = runs && this.request('/cluster/health', { signal: outdated });
      const health = asked ? await asked.then((response) => (response.ok ? response.json() : null)).catch(() => null) : null;
      clearTimeout(limit);
      this.health = outdated.aborted ? null : health;
      this.onFrame();
      if (outdated.aborted) continue;
      await new Promise((resume) => {
        outdated.addEventListener('abort', resume);
        setTimeout(resume, health && health.tolerance == null ? SHORT_HEALTH_PAUSE : HEALTH_PAUSE);
      });
    }
  }

  /** Asks for the health again at once if the nodes, the leader, the members or the faults have changed. */
  expireHealth() {
    if (!this.frame) return;
    const leader = leaderOf(this.frame);
    const states = this.frame.nodes.map(({ id, state }) => [id, state]);
    const situation = JSON.stringify([states, leader?.id, leader?.term, membersOf(this.frame), this.faults]);
    if (situation === this.situation) return;
    Object.assign(this, { situation, health: null });
    this.outdated.abort();
  }

  async read(reader) {
    for (let rest = ''; ;) {
      const { value, done } = await reader.read();
      if (done) return;
      const parts = (rest + value).split('\n\n');
      rest = parts.pop();
      for (const part of parts) {
        const data = part.split('\n').filter((line) => line.startsWith('data:')).map((line) => line.slice(5));
        if (data.length) this.receive(JSON.parse(data.join('\n')));
      }
    }
  }

  receive(frame) {
    const now = performance.now() / 1000;
    const offset = now - frame.at;
    // The quickest frame tells the difference between the clocks best. A source that restarted has a new clock.
    const isNew = this.offset === undefined || !this.connected || Math.abs(offset - this.offset) > 2;
    this.offset = isNew ? offset : Math.min(this.offset + 0.0005, offset);
    const [leader, rate] = [leaderOf(frame), frame.writes?.per_second ?? 0];
    this.stream = leader && rate > (this.stream ? QUIET : BUSY) ? { from: leader.id, rate: Number(rate.toPrecision(2)) } : null;
    for (const message of frame.messages) {
      const known = this.messages.get(message.id);
      if (known) known.message = message;
      // A reply leaves when the request, drawn slower than it was, has arrived.
      else if (this.isWorthShowing(message)) {
        this.messages.set(message.id, { message, start: now + (message.kind.endsWith('Reply') ? SHOWN : 0) });
      }
    }
    if (frame.events.some((event) => event.kind === 'fault')) this.loadFaults();
    this.events = [...this.events, ...frame.events].slice(-KEPT);
    this.frame = frame;
    this.connected = true;
    this.expireHealth();
    this.onFrame();
  }

  /** Heartbeats are frequent and alike, so some are enough. */
  isWorthShowing({ kind, from, to, sent }) {
    if (this.stream && ROUTINE.test(kind)) return false;
    if (!kind.startsWith('Heartbeat')) return true;
    const link = `${kind} ${from} ${to}`;
    if (Math.abs(sent - (this.shown.get(link) ?? -CALM)) < CALM) return false;
    this.shown.set(link, sent);
    return true;
  }

  /** Returns the messages to draw, with their progress from 0 to 1. */
  flights() {
    const now = performance.now() / 1000;
    const flights = [];
    for (const [id, { message, start }] of this.messages) {
      const { from, to, sent, arrives } = message;
      const duration = Math.max(SHOWN, arrives == null ? SHOWN : arrives - sent);
      const progress = (now - start) / duration;
      // The cluster reports only samples of the arrivals. So a message counts as lost only if there is a reason.
      const mayArrive = nodeOf(this.frame, to)?.state === 'running' && !isCut(this.faults, from, to);
      const lost = arrives == null && !mayArrive && progress > 0.5;
      if (progress > (lost ? 1.5 : 1)) this.messages.delete(id);
      else if (progress >= 0) flights.push({ message, progress: lost ? 0.5 : progress, lost });
    }
    return flights;
  }

  async loadFaults() {
    const response = await this.request('/faults').catch(() => null);
    if (!response?.ok) return;
    const { allowed, faults } = await response.json();
    Object.assign(this, { allowed, faults });
    this.expireHealth();
    this.onFrame();
  }

  /** Does something to the cluster. Returns `{ok, text}`, and the outcome of a write or the value of a read. */
  async act(action) {
    // Browsers resolve these in a path, even if they are encoded.
    if (['.', '..'].includes(action.key)) return { ok: false, outcome: 'none', text: 'a browser can\'t send this key' };
    if (action.do === 'write') return this.write(action);
    if (action.do === 'read') return this.readValue(action);
    const isTransfer = action.do === 'transfer';
    const [path, body] = isTransfer ? ['/transfer', { to: action.node }] : ['/faults', action];
    const result = await this.send(path, { method: 'POST', body: JSON.stringify(body), headers: { 'content-type': 'application/json' } });
    if (!isTransfer) await this.loadFaults();
    return result;
  }

  async write({ key, value }) {
    const started = performance.now();
    const headers = { 'x-raft-timeout-ms': '3000' };
    const result = await this.send(`/kv/${encodeURIComponent(key)}`, { method: 'PUT', body: value, headers });
    const ms = Math.max(1, Math.round(performance.now() - started));
    const outcome = result.ok ? 'done' : result.outcome ?? 'unknown';
    return { ...result, outcome, index: result.response?.headers.get('x-raft-index'), ms };
  }

  async readValue({ key }) {
    const result = await this.send(`/kv/${encodeURIComponent(key)}`, { headers: { 'x-raft-timeout-ms': '3000' } });
    if (result.status === 404) return { ok: true, value: null };
    const value = await result.response?.text().catch(() => null);
    if (value == null) return { ok: false, text: result.text ?? UNANSWERED };
    return { ok: true, value: value.length > LONGEST_VALUE ? `${value.slice(0, LONGEST_VALUE)} …` : value };
  }

  async send(path, options) {
    try {
      const response = await this.request(path, options);
      if (response.ok) return { ok: true, response };
      const { error, outcome } = await response.json().catch(() => ({ error: response.statusText }));
      return { ok: false, status: response.status, text: error, outcome: outcome ?? (response.status < 500 ? 'none' : 'unknown') };
    } catch {
      return { ok: false, text: UNANSWERED };
    }
  }
}
