// Tests the modules of the page that need no browser.

import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { test } from 'node:test';
import { standing, stageOf, termAt } from '../../page/cluster.js';
import { sentence } from '../../page/health.js';
import { actionsOf, branch, faultsAt, format, parse } from '../../page/run.js';
import { RULES } from '../../page/words-mistakes.js';
import { en } from '../../page/words-en.js';
import { PROBLEMS } from '../../page/words-server.js';
import { zh } from '../../page/words-zh.js';

const frame = (running, voters, outgoing = []) => ({
  nodes: [...new Set([...voters, ...outgoing])].map((id) => ({
    id, state: running.includes(id) ? 'running' : 'stopped', role: 'follower', term: 1, applied: 1,
    conf_state: { voters, voters_outgoing: outgoing, learners: [], learners_next: [] },
  })),
});

test('a cluster works as long as a majority runs', () => {
  for (const [running, voters, spare] of [
    [[1, 2, 3], [1, 2, 3], 1], [[1, 3], [1, 2, 3], 0], [[2], [1, 2, 3], -1], [[1, 2, 3, 4], [1, 2, 3, 4], 1],
    [[1, 2, 3], [1, 2, 3, 4, 5], 0], [[1], [1], 0],
  ]) assert.equal(standing(frame(running, voters)).spare, spare, `${running} of ${voters}`);
});

/** Returns a frame of three nodes that follow node 1. */
function led() {
  const all = frame([1, 2, 3], [1, 2, 3]);
  for (const node of all.nodes) Object.assign(node, { leader: 1, standing: 'full', commit: 1 });
  all.nodes[0].role = 'leader';
  return all;
}

test('the headline words the health, and promises nothing without it', () => {
  const headline = (tolerance, ...kinds) => {
    const members = kinds.map((kind, at) => ({ id: at + 1, problems: kind ? [{ kind, is_fault: true }] : [] }));
    return sentence(standing(led()), kinds.length ? { tolerance, members } : null, 'live').flat().join(' ');
  };
  assert.match(headline(), /^wait .*Asking the cluster/);
  assert.match(headline(1, '', '', ''), /^good .*survives one failure/);
  assert.match(headline(0, '', '', ''), /survives no failure/);
  assert.match(headline(0, '', 'lagging', ''), /^wait Node 2 runs, but isn't healthy.*survives no failure/);
  assert.match(headline(null, 'disk_full', 'disk_full', ''), /^bad Nodes 1, 2 run, but aren't healthy/);
  assert.match(headline(null, 'no_leader', 'unreachable', 'unreachable'), /can't reach nodes 2, 3/);
  // The leader has just changed.
  assert.match(headline(null, '', 'no_leader', 'no_leader'), /^wait Node 1 leads/);
});

test('every kind of problem has a translation', () => {
  const source = readFileSync(new URL('../../../runtime/driver/src/health/problem.rs', import.meta.url), 'utf8');
  assert.deepEqual(Object.keys(PROBLEMS), [...source.matchAll(/^ {4}\w+ = "(\w+)",$/gm)].map(([, kind]) => kind));
});

test('nodes that are cut off do not count', () => {
  const cut = (from, to) => ({ kind: 'cut', from, to });
  const all = frame([1, 2, 3], [1, 2, 3]);
  assert.equal(standing(all, [cut(1, 2), cut(1, 3)]).spare, 0);
  assert.deepEqual(standing(all, [cut(1, 2), cut(1, 3)]).present, [2, 3]);
  assert.equal(standing(all, [cut(1, 2), cut(2, 3), cut(3, 1)]).works, false);
  // All links of node 1 work, so it can lead the others, which can't reach each other.
  assert.deepEqual(standing(all, [cut(2, 3)]).present, [1, 2, 3]);
});

test('a cluster works if its voters can decide by the table of the core', () => {
  const table = readFileSync(new URL('../../../../raft-core/src/quorum/decisions.txt', import.meta.url), 'utf8');
  const lines = table.split('\n').filter((line) => /^\d/.test(line));
  assert.ok(lines.length > 0);
  for (const line of lines) {
    const [voters, outgoing, agree, lost, age, decide] = line.split(/ +/);
    const nodes = (digits) => [...digits].map(Number).filter(Boolean);
    const all = frame(nodes(agree), nodes(voters), nodes(outgoing));
    for (const node of all.nodes) {
      Object.assign(node, { commit: Number(age === 'old'), standing: lost.includes(node.id) ? 'blank' : 'full' });
    }
    assert.equal(standing(all).works, decide === 'yes', line);
  }
});

test('a cluster has stopped for good if no returning node would give it a majority', () => {
  const kinds = {
    f: { standing: 'full' }, s: { standing: 'full', state: 'stopped' }, u: { state: 'unreachable' },
    w: { standing: 'full', state: 'wiped' }, b: { standing: 'blank', commit: 0 }, c: { standing: 'catching up' },
    e: { standing: 'blank', commit: 0, conf_state: { voters: [] } },
  };
  const isLost = (letters) => {
    const ids = [...letters].map((_, at) => at + 1);
    const all = frame(ids, ids);
    all.nodes.forEach((node, at) => Object.assign(node, { commit: 5 }, kinds[letters[at]]));
    return standing(all).isLost;
  };
  for (const nodes of ['fbb', 'sbb', 'fww', 'fwb', 'fcc', 'ffbb', 'ffbbb']) assert.ok(isLost(nodes), nodes);
  for (const nodes of ['fff', 'fss', 'fsb', 'fuu', 'sw', 'bbb', 'e', 'ffc', 'fssbb']) assert.ok(!isLost(nodes), nodes);
});

test('an entry has a term and a stage', () => {
  const node = { terms: [[1, 1], [4, 3]], applied: 2, commit: 3, durable: 4 };
  assert.deepEqual([1, 3, 4, 9].map((index) => termAt(node, index)), [1, 1, 3, 3]);
  assert.deepEqual([2, 3, 4, 5].map((index) => stageOf(node, index)), ['applied', 'committed', 'durable', 'new']);
});

test('the text of a run survives parsing', () => {
  for (const text of ['', 'nodes=5,seed=7', 'nodes=3;2.5:kill=2;4:write=color,blue', '0.02:align', 'nodes=3,1.x:kill=2']) {
    assert.equal(format(parse(text)), text);
  }
});

test('an action in the past leaves the old path', () => {
  const run = parse('seed=2;1:kill=1;2:kill=2;3:restart=1');
  const { run: next, dropped } = branch(run, 2000, ['pause=3']);
  assert.equal(format(next), 'seed=2;1:kill=1;2:kill=2;2:pause=3');
  assert.equal(dropped, 1);
});

test('controls become actions of a run', () => {
  const text = (action) => actionsOf(action, [1, 2, 3]).join(';');
  assert.equal(text({ do: 'kill', node: 2 }), 'kill=2');
  assert.equal(text({ do: 'write', key: 'a b', value: '蓝,%~' }), 'write=a~20b,蓝~2C~25~7E');
  assert.equal(text({ do: 'cut', from: 1 }), 'cut=1,2;cut=1,3');
  assert.equal(text({ do: 'cut', from: undefined, to: 1 }), 'cut=2,1;cut=3,1');
  assert.equal(text({ do: 'delay', from: 1, to: 2, ms: 300 }), 'delay=1,2,300');
  assert.equal(text({ do: 'heal' }), 'heal');
  assert.equal(text({ do: 'hold', id: 17, ms: 500 }), 'hold=17,500');
});

test('the faults of a run follow from its actions', () => {
  const run = parse('1:cut=1;2:heal=1,2;3:delay=2,3,50;4:heal');
  const links = (at) => faultsAt(run, at, [1, 2, 3]).map(({ kind, from, to }) => `${kind} ${from}${to}`).join(', ');
  assert.deepEqual([0, 1000, 2000, 3000, 4000].map(links), [
    '', 'cut 12, cut 13, cut 21, cut 31', 'cut 13, cut 21, cut 31', 'cut 13, cut 21, cut 31, delay 23', '',
  ]);
});

test('every rule of the simulator has a translation', () => {
  const source = readFileSync(new URL('../../../../fuzz/sim/src/invariant.rs', import.meta.url), 'utf8');
  const names = [...source.matchAll(/^ {4}\w+, "([^"]+)":/gm)].map(([, name]) => name);
  assert.ok(names.length > 40);
  assert.deepEqual(Object.keys(RULES), names);
});

test('both languages have the same words', () => {
  assert.deepEqual(Object.keys(zh).sort(), Object.keys(en).sort());
  for (const key of Object.keys(en)) assert.equal(typeof zh[key], typeof en[key], key);
});
