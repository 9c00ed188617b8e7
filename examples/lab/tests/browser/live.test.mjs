// Tests the page with a running cluster behind it.

import assert from 'node:assert/strict';
import { after, test } from 'node:test';
import { simulatedHealth } from '../../page/health.js';
import { open, startCluster, until, watchForEnglish } from './harness.mjs';

const address = await startCluster();
const json = async (path, options) => (await fetch(address + path, options)).json();
const faults = async () => (await json('faults')).faults;

const inject = (order) => json('faults', { method: 'POST', headers: { 'content-type': 'application/json' }, body: JSON.stringify(order) });
const tolerates = (count) => until(`the tolerance is ${count}`, async () => (await json('cluster/health')).tolerance === count);

/** The latest frame of the cluster, and the messages of all frames. */
let latest = null;
const messages = [];
const stop = new AbortController();
after(() => stop.abort());
(async () => {
  let rest = '';
  const { body } = await fetch(`${address}watch`, { signal: stop.signal });
  for await (const part of body.pipeThrough(new TextDecoderStream())) {
    const events = (rest + part).split('\n\n');
    rest = events.pop();
    for (const event of events) {
      latest = JSON.parse(event.slice('data: '.length));
      messages.push(...latest.messages);
    }
  }
})().catch((error) => { if (!stop.signal.aborted) throw error; });

/** Returns the next frame. */
async function frame() {
  const before = latest;
  return until('there is a new frame', () => latest !== before && latest);
}

const nodeOf = async (id) => (await frame()).nodes.find((node) => node.id === id);
const leading = () => until('a node leads', async () => (await frame()).nodes
  .find((node) => node.state === 'running' && node.role === 'leader' && node.progress.every((peer) => peer.state === 'replicate')));
const leader = async () => (await leading()).id;

/** Chooses a node, unless it is chosen. */
async function choose(page, node) {
  await page.locator(`[data-node="${node}"]`).waitFor();
  const title = page.locator('#tab-node h2').getByText(`Node ${node}:`);
  if (!await title.isVisible()) await page.keyboard.press(String(node));
  await title.waitFor();
}

/** Chooses a node and clicks on one of its actions. */
async function act(page, node, action) {
  await choose(page, node);
  await page.locator(`#node-actions [data-do=${action}]`).click();
}

test('a newcomer sees why three nodes survive one failure, but not two', async () => {
  const page = await open(address, { expected: [/status of 50[34]/] });
  const sentence = page.locator('.sentence');
  await sentence.getByText('3 nodes. 2 must agree.').waitFor();
  await page.keep('1-start');
  const step = (name) => page.locator(`[data-step=${name}]:enabled`);
  const running = async () => (await frame()).nodes.filter((node) => node.state === 'running').length;
  await step('write').click();
  await step('stop').click();
  await step('more').click();
  await step('break').waitFor();
  assert.equal(await running(), 2);
  assert.equal(await (await fetch(`${address}kv/greeting`)).text(), 'hello-3');
  await step('break').click();
  await sentence.getByText('Only 1 of 3 nodes is left').waitFor();
  await step('fail').click();
  await step('heal').waitFor();
  assert.equal(await running(), 1);
  await page.keep('2-no-majority');
  await step('heal').click();
  await page.getByText('The cluster works again').waitFor();
  assert.equal(await running(), 3);
  await page.check();
});

test('each control of a process does what it says', async () => {
  const page = await open(address);
  const node = (await leader()) % 3 + 1;
  const becomes = (state) => until(`node ${node} is ${state}`, async () => (await nodeOf(node)).state === state);
  for (const [action, state] of [['pause', 'paused'], ['resume', 'running'], ['kill', 'stopped'], ['restart', 'running'],
    ['wipe', 'wiped'], ['restart', 'running']]) {
    await act(page, node, action);
    await becomes(state);
  }
  await until('the erased node has caught up', async () => (await nodeOf(node)).standing === 'full');
  await page.check();
});

test('leadership can be transferred, and a timeout starts an election', async () => {
  const page = await open(address);
  const node = (await leader()) % 3 + 1;
  await page.locator('.seats.good').waitFor();
  await page.evaluate(() => new MutationObserver(() => {
    if (document.querySelector('.seats.bad')) console.error(`a false alarm: ${document.querySelector('.sentence').textContent}`);
  }).observe(document.getElementById('headline'), { childList: true }));
  await act(page, node, 'transfer');
  await until('the new leader leads', async () => (await leader()) === node);
  await page.locator(`[data-node="${node}"].is-leader`).waitFor();
  await page.locator('.seats.good').waitFor();
  const other = node % 3 + 1;
  const before = messages.length;
  await act(page, other, 'timeout');
  const asks = ({ kind, from }) => kind === 'PreVote' && from === other;
  await until('the node asks for votes', () => messages.slice(before).some(asks));
  await page.check();
});

test('links can be cut in one direction, delayed and repaired', async () => {
  const page = await open(address);
  await leader();
  await choose(page, 1);
  const direction = page.getByLabel('Direction');
  await direction.selectOption('outgoing');
  await page.getByLabel('Other node').selectOption('2');
  await page.locator('[data-do=cut]').click();
  const links = async () => (await faults()).map(({ kind, from, to }) => `${kind} ${from} ${to}`).join();
  await until('one link is cut', async () => (await links()) === 'cut 1 2');
  await page.locator('line.cut').waitFor({ state: 'attached' });
  await page.locator('[data-do=heal]').click();
  await until('the link is repaired', async () => (await faults()).length === 0);
  await page.getByLabel('Delay in milliseconds').fill('50');
  await direction.selectOption('both');
  await page.getByLabel('Other node').selectOption('');
  await page.locator('[data-do=delay]').click();
  await until('all links of the node are slow', async () => (await faults()).filter(({ ms }) => ms === 50).length === 4);
  await page.keep('3-slow-links');
  await page.locator('#heal').click();
  await until('all links are repaired', async () => (await faults()).length === 0);
  await page.check();
});

test('the headline and the health of the lab agree with /cluster/health for each single cut link', async () => {
  const page = await open(address);
  const says = (words) => page.locator('#headline').getByText(words).waitFor();
  for (const [a, b] of [[1, 2], [1, 3], [2, 3]]) {
    for (const directions of [[[a, b]], [[b, a]], [[a, b], [b, a]]]) {
      await tolerates(1);
      await says('survives one failure');
      for (const [from, to] of directions) await inject({ do: 'cut', from, to });
      await tolerates(0);
      await says('survives no failure');
      const cuts = await faults();
      await until('the lab finds the same', async () => simulatedHealth(await frame(), cuts).tolerance === 0);
      await inject({ do: 'heal' });
    }
  }
  await tolerates(1);
  await page.check();
});

test('a page that opens while nodes are down shows what is left of them', async () => {
  await tolerates(1);
  const node = await leader();
  await inject({ do: 'kill', node });
  let page = await open(address);
  await choose(page, node);
  await page.locator('#node-facts').getByText(/Its last known term is [1-9]/).waitFor();
  await page.check();
  await inject({ do: 'restart', node });
  await tolerates(1);
  for (const id of [1, 2, 3]) await inject({ do: 'kill', node: id });
  page = await open(address);
  await page.locator('#headline').getByText('No node is left, but 2 must agree.').waitFor();
  await act(page, node, 'wipe');
  await page.locator(`[data-log="${node}"]`).getByText('empty').waitFor();
  for (const id of [1, 2, 3]) await inject({ do: 'restart', node: id });
  await tolerates(1);
  await page.check();
});

test('nodes can be added, replaced and removed', async () => {
  const page = await open(address);
  const voters = async () => (await leading()).conf_state.voters.join();
  await leader();
  await page.locator('#add').dblclick();
  await until('node 4 votes', async () => (await voters()) === '1,2,3,4');
  await page.locator('[data-node="4"]').waitFor();
  await page.keep('4-four-nodes');
  await act(page, 4, 'replace');
  await until('node 5 replaces it', async () => (await voters()) === '1,2,3,5');
  await page.locator('[data-node="5"]').waitFor();
  await act(page, 5, 'remove');
  await until('three nodes are left', async () => (await voters()) === '1,2,3');
  await page.check();
});

test('a written value is stored as it is typed', async () => {
  const page = await open(address, { expected: [/status of 404/] });
  await leader();
  const value = '<img src=x onerror=alert(1)>';
  await page.getByLabel('Key').fill('a/b?c');
  await page.getByLabel('Value').fill(value);
  await page.getByLabel('Value').press('Enter');
  await page.getByText('Confirmed as entry').waitFor();
  assert.equal(await (await fetch(`${address}kv/a%2Fb%3Fc`)).text(), value);
  await page.locator('#read').click();
  await page.getByText(`“a/b?c” has the value “${value}”.`).waitFor();
  await page.getByLabel('Key').fill('unset');
  await page.locator('#read').click();
  await page.getByText('“unset” has no value.').waitFor();
  await page.getByLabel('Key').fill('..');
  await page.getByLabel('Key').press('Enter');
  await page.getByText('nothing was written. Reason: a browser can\'t send this key').waitFor();
  await page.check();
});

test('no button brings English into a Chinese page', async () => {
  const page = await open(address, { locale: 'zh-CN', expected: [/status of (404|409|50[34])/] });
  await tolerates(1);
  const node = (await leader()) % 3 + 1;
  await page.locator(`[data-node="${node}"]`).click();
  const english = await watchForEnglish(page);
  const press = async (selector) => {
    await page.locator(selector).click();
    await page.locator('#result:is(.good, .bad)').waitFor();
  };
  const requests = ['#write button:not([type])', '#read'];
  for (const selector of requests) await press(selector);
  for (const action of ['timeout', 'pause', 'resume', 'kill', 'wipe', 'restart', 'delay', 'heal', 'cut']) await press(`[data-do=${action}]`);
  await page.locator('#node-facts').getByText('它有什么问题？').waitFor();
  await press('#heal');
  await tolerates(1);
  // Without a majority, each request fails.
  await inject({ do: 'cut' });
  await tolerates(null);
  for (const selector of [...requests, '#heal']) await press(selector);
  await tolerates(1);
  if (await leader() !== node) await press('[data-do=transfer]');
  await press('#add');
  for (const action of ['replace', 'remove']) {
    await page.locator('[data-node]:nth-child(4)').click();
    await press(`[data-do=${action}]`);
    await until('the page shows the change', async () => await page.locator('#node-actions button').count() === 0);
  }
  await page.locator('#help-button').click();
  assert.deepEqual(await english(), []);
  await page.check();
});

test('everything works with the keyboard', async () => {
  const page = await open(address);
  await leader();
  await page.locator('[data-node="2"]').waitFor();
  await page.keyboard.press('?');
  await page.getByRole('dialog').waitFor();
  await page.keep('5-help');
  await page.keyboard.press('Escape');
  await page.getByRole('dialog').waitFor({ state: 'hidden' });
  await page.keyboard.press('l');
  await page.getByText('动手试试').waitFor();
  await page.keep('6-chinese');
  await page.keyboard.press('l');
  await page.keyboard.press('t');
  assert.equal(await page.locator('html').getAttribute('data-theme'), 'dark');
  await page.keyboard.press('w');
  await page.getByText('Confirmed as entry').waitFor();
  await page.locator('[data-node="2"]').focus();
  await page.keyboard.press('Enter');
  await page.locator('#tab-node h2').getByText('Node 2').waitFor();
  await page.keyboard.press('s');
  await until('node 2 is stopped', async () => (await nodeOf(2)).state === 'stopped');
  await page.getByText('stopped', { exact: true }).first().waitFor();
  await page.keyboard.press('s');
  await until('node 2 is running', async () => (await nodeOf(2)).state === 'running');
  await page.check();
});

test('the page fits both widths in both themes', async () => {
  await leader();
  for (const width of [1280, 400]) {
    for (const theme of ['light', 'dark']) {
      const page = await open(address, { width, theme });
      await choose(page, 3);
      const excess = await page.evaluate(() => document.documentElement.scrollWidth - innerWidth);
      assert.ok(excess <= 0, `at ${width} pixels the page is ${excess} pixels too wide`);
      await page.keep(`live-${width}-${theme}`);
      await page.check();
    }
  }
});

/** Returns the time that the page needs for a picture, in milliseconds of script and layout. */
async function costOfPicture(page) {
  const session = await page.context().newCDPSession(page);
  // Other programs on this machine don't count.
  await session.send('Performance.enable', { timeDomain: 'threadTicks' });
  const spent = async () => {
    const { metrics } = await session.send('Performance.getMetrics');
    const wanted = ['ScriptDuration', 'LayoutDuration', 'RecalcStyleDuration'];
    return metrics.filter(({ name }) => wanted.includes(name)).reduce((sum, { value }) => sum + value * 1000, 0);
  };
  const before = await spent();
  const seconds = await page.evaluate(() => new Promise((resolve) => {
    const start = performance.now();
    let left = 180;
    const next = () => { left -= 1; if (left) requestAnimationFrame(next); else resolve((performance.now() - start) / 1000); };
    requestAnimationFrame(next);
  }));
  const each = (await spent() - before) / 180;
  console.log(`${(180 / seconds).toFixed(1)} frames a second, ${each.toFixed(2)} ms of script and layout for each`);
  return each;
}

test('a picture takes a fraction of the time that 60 frames a second leave', async () => {
  const page = await open(address);
  await page.locator('[data-node="3"]').waitFor();
  const each = await costOfPicture(page);
  assert.ok(each < 8, `a frame takes ${each} ms of script and layout`);
  await page.check();
});

/** Returns how often the drawing of the cluster changes in a second. */
const changesInSecond = (page) => page.evaluate(() => new Promise((resolve) => {
  let changes = document.getAnimations().length * 60;
  const observer = new MutationObserver(() => { changes += 1; });
  observer.observe(document.getElementById('cluster'), { attributes: true, childList: true, characterData: true, subtree: true });
  const start = performance.now();
  const look = () => {
    if (performance.now() - start < 3000) requestAnimationFrame(look);
    else resolve((changes * 1000) / (performance.now() - start));
  };
  look();
}));

test('a busy cluster shows a stream in place of single messages, and stays smooth', async () => {
  const page = await open(address);
  await leader();
  let isBusy = true;
  const clients = Array.from({ length: 6 }, async (_, client) => {
    while (isBusy) await (await fetch(`${address}kv/busy-${client}`, { method: 'PUT', body: 'x' })).text();
  });
  let each;
  let changes;
  try {
    await page.locator('.streams text').getByText('writes/s').first().waitFor();
    await until('no single entries travel', async () => await page.locator('[data-kind^=AppendEntries]').count() === 0);
    each = await costOfPicture(page);
    changes = await changesInSecond(page);
    await page.keep('live-busy');
  } finally {
    isBusy = false;
  }
  await Promise.all(clients);
  assert.ok(each < 8, `a frame takes ${each} ms of script and layout`);
  // The server sends ten states a second. What changes more often costs the browser more than all the rest.
  assert.ok(changes < 20, `the drawing changes ${changes} times a second`);
  await page.locator('.streams text').first().waitFor({ state: 'detached' });
  await page.check();
});

test('with reduced motion, messages do not travel', async () => {
  const page = await open(address, { reducedMotion: 'reduce' });
  const places = await page.evaluate(() => new Promise((resolve) => {
    const seen = new Map();
    const end = performance.now() + 1500;
    const look = () => {
      for (const shape of document.querySelectorAll('[data-message]')) {
        const places = seen.get(shape.dataset.message) ?? new Set();
        seen.set(shape.dataset.message, places.add(shape.getAttribute('transform')));
      }
      if (performance.now() < end) requestAnimationFrame(look);
      else resolve([...seen.values()].map((all) => all.size));
    };
    look();
  }));
  assert.ok(places.length > 0 && places.every((count) => count === 1), `${places}`);
  await page.check();
});

test('the browser refuses markup, and other sites cannot embed the page', async () => {
  const { headers } = await fetch(address);
  const policy = headers.get('content-security-policy');
  for (const rule of ["default-src 'none'", "frame-ancestors 'none'", "require-trusted-types-for 'script'"]) {
    assert.ok(policy.includes(rule), policy);
  }
  const page = await open(address, { expected: [/TrustedHTML/] });
  const refused = await page.evaluate(() => {
    try {
      document.body.innerHTML = '<b>markup</b>';
      return false;
    } catch {
      return true;
    }
  });
  assert.ok(refused);
  await page.check();
});

test('a refusal gives its reason, and a slow change shows that it is in progress', async () => {
  const page = await open(await startCluster(1), { expected: [/status of 409/] });
  await act(page, 1, 'remove');
  await page.locator('#result').getByText('In progress').waitFor();
  assert.match(await page.locator('#result.bad').textContent(), /^That failed: [a-z ]+voter/);
  await page.check();
});

// This test comes last, because the cluster doesn't survive it.
test('a page that opens after two disks were erased says that the cluster has stopped for good', async () => {
  await tolerates(1);
  for (const action of ['wipe', 'restart']) for (const node of [1, 2]) await inject({ do: action, node });
  await inject({ do: 'kill', node: 3 });
  const page = await open(address);
  await page.locator('#headline').getByText('stopped for good').waitFor();
  await page.check();
});
