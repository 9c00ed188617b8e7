// The experiment of the first screen: it lets the reader stop nodes until the cluster can't write any more.

import { nodeOf, standing } from './cluster.js';
import { byId, fill, h } from './dom.js';
import { t } from './words.js';

const STEPS = ['write', 'stop', 'more', 'break', 'fail', 'heal'];

export class Experiment {
  /** The moment at which each step was done. In the lab, the reader can return to an earlier one. */
  moments = [];
  busy = false;

  /** `act(action)` does something to the cluster and returns its result. */
  constructor(source, act, onChange) {
    Object.assign(this, { source, act, onChange });
  }

  /** The number of steps that are done at the moment that is shown. */
  get at() {
    const next = this.moments.findIndex((moment) => moment > this.source.moment);
    return next < 0 ? this.moments.length : next;
  }

  /** Notes that the steps before this one are done now. */
  reach(place) {
    for (let step = this.at; step < place; step += 1) this.moments[step] = this.source.moment;
  }

  /** Forgets the later steps, because the run takes another path. */
  forgetFuture() {
    this.moments.length = this.at;
  }

  restart() {
    Object.assign(this, { moments: [], busy: false, spare: undefined });
    this.onChange();
  }

  /** Returns the next node to stop: a follower, so that the reader sees the majority matter, not the election. */
  victim(now) {
    const followers = now.present.filter((id) => id !== now.leader?.id);
    return followers.at(-1) ?? now.present.at(-1);
  }

  /** Notices that a step is done, no matter which button did it. */
  observe(frame, faults) {
    const now = standing(frame, faults);
    if (now.spare >= 0 && this.at === 0) this.spare = now.spare;
    const reached = {
      stop: now.spare === 0 && this.spare > 0,
      break: !now.works,
      heal: now.present.length === now.voters.length && now.leader,
    }[STEPS[this.at]];
    if (reached) this.reach(this.at + 1);
    // Without a spare node, the first one to stop already breaks the cluster.
    if (STEPS[this.at] === 'stop' && this.spare === 0) this.reach(STEPS.indexOf('break'));
    return now;
  }

  async run(step, now) {
    const { source } = this;
    const { frame } = source;
    // The latest link may have had a mistake.
    if (!frame) return;
    this.busy = true;
    this.onChange();
    if (step === 'stop' || step === 'break') await this.act({ do: 'kill', node: this.victim(now) });
    else if (step === 'heal') {
      const down = now.voters.filter((id) => nodeOf(frame, id)?.state !== 'running');
      for (const node of down) {
        const isPaused = nodeOf(frame, node)?.state === 'paused';
        await this.act({ do: isPaused ? 'resume' : 'restart', node });
      }
      if (now.present.length + down.length < now.voters.length || !down.length) await this.act({ do: 'heal' });
    } else {
      const { outcome } = await this.act({ do: 'write', key: 'greeting', value: `hello-${this.at + 1}` });
      const isExpected = (outcome === 'done') === (step !== 'fail');
      if (isExpected && STEPS[this.at] === step) this.reach(this.at + 1);
    }
    // In the lab, time may stand still.
    source.playing = true;
    this.busy = false;
    this.onChange();
  }

  render() {
    const { frame, faults, allowed, kind } = this.source;
    const now = this.observe(frame, faults);
    const [n, needed] = [now.voters.length, Math.floor(now.voters.length / 2) + 1];
    const spare = n - needed;
    // The experiment begins with a complete cluster.
    const isBroken = this.at === 0 && now.present.length < n;
    const key = JSON.stringify([this.at, this.busy, n, isBroken, now.isLost, this.victim(now), allowed, kind, t('language')]);
    fill(byId('try'), key, () => {
      // No step can succeed, and the headline says why.
      if (now.isLost || !n) return [];
      const title = h('h2', {}, t('tryTitle', n, spare));
      if (!allowed && kind === 'lab') return [h('p', { class: 'hint' }, t('fixed'))];
      if (!allowed) {
        return [title, h('p', {}, t('tryForbidden')), h('pre', {}, 'raft-kv cluster')];
      }
      if (isBroken) {
        const heal = () => this.run('heal', now);
        const button = h('button', { type: 'button', class: 'primary', disabled: this.busy, 'data-step': 'first', onclick: heal }, t('try.heal.do'));
        return [title, h('p', {}, t('try.first')), button];
      }
      const steps = STEPS.filter((step) => spare > 0 || !['stop', 'more'].includes(step)).map((step) => {
        const place = STEPS.indexOf(step);
        const isNow = place === this.at;
        const isDone = place < this.at;
        const what = h('span', { class: 'what' }, t(`try.${step}`, n, needed, spare));
        const button = isNow && h('button', {
          type: 'button', class: 'primary', disabled: this.busy, 'data-key': 'step', 'data-step': step,
          onclick: () => this.run(step, now),
        }, this.busy && ['write', 'more', 'fail'].includes(step) ? t('writing') : t(`try.${step}.do`, this.victim(now)));
        const why = isDone && h('p', { class: 'why' }, t(`try.${step}.done`, n, needed, spare));
        return h('li', { class: isDone ? 'done' : isNow ? 'now' : 'later', 'aria-current': isNow && 'step' }, what, button, why);
      });
      const again = this.at > 0 && h('button', { type: 'button', class: 'quiet', onclick: () => this.restart() }, t('again'));
      const tour = kind === 'lab' && h('p', { class: 'hint' }, h('a', { href: '#lab/tour=write' }, t('newcomer')));
      const hint = h('p', { class: 'hint' }, t(kind === 'lab' ? 'tryHintLab' : 'tryHint', steps.length));
      return [title, hint, h('ol', {}, steps), again, tour];
    });
  }
}
