// Tests the page of the lab, with the simulated cluster behind it.

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { testControls } from './controls.mjs';
import { open, startLab, until } from './harness.mjs';

const address = await startLab();
const clock = async (page) => Number.parseFloat(await page.locator('#clock').textContent());
const run = (page) => page.evaluate(() => decodeURIComponent(location.hash));
const go = (page, hash) => page.evaluate((to) => { location.hash = to; }, hash);

/** Opens a moment at which node 1 has just become the leader. */
const openLeader = async (options) => {
  const page = await open(`${address}#lab/0:spread@2.5`, options);
  await page.locator('[data-node="1"].is-leader').waitFor();
  return page;
};

testControls(address);

test('the first click works, and a pause shows the log of a node', async () => {
  const page = await open(address);
  await page.locator('[data-step=write]').click();
  await page.getByText('Confirmed as entry').waitFor();
  await page.keyboard.press(' ');
  await page.keyboard.press('1');
  await page.locator('.entries').getByText('greeting=hello-1').waitFor();
  await page.check();
});

test('a write waits for a leader', async () => {
  const page = await open(`${address}#lab/@0`);
  await page.locator('#speed').selectOption('5');
  await page.locator('[data-step=write]').click();
  await page.getByText('Confirmed as entry').waitFor();
  await page.check();
});

test('a link with a mistake is explained', async () => {
  const page = await open(`${address}#lab/nodes=3;1:kill=20`, { expected: [/status of 400/] });
  await page.locator('#headline').getByText('`20` must be a node from 1 to 9').waitFor();
  await page.getByRole('link', { name: 'Start a new run' }).click();
  await page.locator('#headline').getByText('3 nodes. 2 must agree.').waitFor();
  await page.check();
});

test('two erased disks stop the cluster for good, and a new run starts afresh', async () => {
  const page = await open(`${address}#lab/0:spread;3:wipe=2;3:wipe=3;4:restart=2;4:restart=3@9`);
  await page.locator('#headline').getByText('stopped for good').waitFor();
  await page.locator('#headline').getByRole('link', { name: 'Start a new run' }).click();
  await page.locator('#headline').getByText('3 nodes. 2 must agree.').waitFor();
  await page.check();
});

test('every mistake in a link is explained in Chinese, too', async () => {
  const links = [
    'nodes=8', 'sed=1', 'nodes', '2', '2:kil=1', '2:kill', '2:kill=0', '2:kill=1,2', '2:delay=1,2', '2:hold=1,0', '2:write=a~',
    `2:write=${'a'.repeat(33)}`,
    '2:set=nodes,3', '2:heal;1:heal', '301:heal', '2:heal;nodes=3', 'pre_vote=on', 'election_ticks=2,heartbeat_ticks=2',
    'lease_reads=1,check_quorum=0', 'lease_reads=1,lease_drift_ticks=1000', 'seed=1,'.repeat(1200), '1:heal;'.repeat(301),
    'tour=none', 'simulate=x', 'simulate=1,faults=lies', 'simulate=1,kill=1', 'simulate=1;2:heal',
  ];
  const page = await open(`${address}#lab/1:kill=20`, { expected: [/status of 400/] });
  await page.keyboard.press('l');
  await page.locator('#headline').getByText('`20` 必须是 1 到 9 的节点').waitFor();
  for (const run of links) {
    const { error } = await (await fetch(`${address}lab/frames?${new URLSearchParams({ run, from: 0, to: 1 })}`)).json();
    const words = await page.evaluate(async (sentence) => (await import('/page/words.js')).say(sentence), error);
    // What is in backticks is part of the link.
    assert.doesNotMatch(words.replace(/`[^`]*`/g, ''), /[a-z]+ [a-z]+/i, `${run.slice(0, 40)}: ${error}`);
  }
  await page.check();
});

test('a link that is not encoded correctly is explained, too', async () => {
  const page = await open(`${address}#lab/nodes=3%`, { expected: [/status of 400/] });
  await page.locator('#headline').getByText('3%').waitFor();
  await go(page, '#lab/@3.5.');
  await page.locator('[data-node="1"]').waitFor();
  assert.equal(await clock(page), 3.5);
  await page.check();
});

test('after a link with a mistake, the old buttons do nothing', async () => {
  const page = await openLeader({ expected: [/status of 400/] });
  await page.keyboard.press('3');
  await page.locator('#node-actions [data-do=kill]').waitFor();
  await go(page, '#lab/1:kill=20');
  await page.locator('#headline').getByText('`20` must be').waitFor();
  await page.locator('#node-actions [data-do=kill]').click();
  await page.locator('#result').getByText('`20` must be').waitFor();
  await page.check();
});

test('a write that waits ends when another run is opened', async () => {
  const page = await open(`${address}#lab/@0`);
  await page.locator('[data-step=write]').click();
  await page.locator('[data-step=write]:disabled').waitFor();
  await go(page, '#lab/nodes=5');
  await page.locator('[data-node="5"]').waitFor();
  await page.locator('[data-step=write]:enabled').waitFor();
  assert.equal(await run(page), '#lab/nodes=5');
  await page.check();
});

test('a write is refused if the run has too many actions', async () => {
  const page = await open(`${address}#lab/${'0:heal;'.repeat(300)}@2.5`, { expected: [/status of 400/] });
  await page.locator('[data-step=write]').click();
  await page.locator('#result').getByText('Refused: nothing was written.').waitFor();
  await page.check();
});

test('while the server is away, the page asks less and less often, and then goes on', async () => {
  const page = await openLeader({ expected: [/ERR_FAILED/] });
  const asked = [];
  await page.route('**/lab/frames*', (route) => {
    asked.push(performance.now());
    return route.abort();
  });
  await page.locator('#speed').selectOption('5');
  await page.keyboard.press(' ');
  await page.locator('#headline').getByText('The server doesn\'t respond').waitFor();
  await until('the page asks four times', () => asked.length >= 4);
  const [first, second, third, fourth] = asked;
  assert.ok(fourth - third > second - first && fourth - first > 2500, `asked at ${asked} ms`);
  await page.unroute('**/lab/frames*');
  await page.locator('#headline').getByText('3 nodes').waitFor();
  await until('the run goes on', async () => await clock(page) > 9);
  await page.check();
});

test('a moment that can\'t be loaded appears as soon as the server is back', async () => {
  const page = await openLeader({ expected: [/ERR_FAILED/] });
  await page.route('**/lab/frames*', (route) => route.abort());
  await page.locator('#time').fill('9000');
  await page.locator('#headline').getByText('The server doesn\'t respond').waitFor();
  await page.unroute('**/lab/frames*');
  await page.locator('#headline').getByText('3 nodes').waitFor();
  assert.equal(await clock(page), 9);
  await page.check();
});

test('another run and another language have messages of their own', async () => {
  const runOf = (node) => `#lab/latency=1000;0.5:timeout=${node}@0.6`;
  const page = await open(`${address}${runOf(1)}`);
  const first = (words) => page.locator(`[data-message="1"][aria-label*="${words}"]`).waitFor();
  await first(' 1 → 2, term');
  await go(page, runOf(2));
  await first(' 2 → 1, term');
  await page.keyboard.press('l');
  await first('任期');
  await page.check();
});

test('a failing seed opens at its failure', async () => {
  const runOf = (seed) => `simulate=${seed},chaos=5,nodes=3,changes=0,faults=lie+crash+rivals+cut-off`;
  const fails = async (seed) => {
    for (let from = 0; ; from += 10) {
      const query = new URLSearchParams({ run: runOf(seed), from, to: from + 10 });
      const { error } = await (await fetch(`${address}lab/frames?${query}`)).json();
      if (error) return error.includes(' fails: ');
    }
  };
  let seed = 1;
  for (; !await fails(seed); seed += 1) assert.ok(seed < 100, 'none of 100 seeds fails');
  const page = await open(`${address}#lab/${runOf(seed)}`);
  await page.locator('#headline').getByText(`Seed ${seed} fails: `).waitFor();
  assert.equal(await page.locator('#write').isVisible(), false);
  const failure = await clock(page);
  const mark = page.locator('#failure');
  const rule = (await mark.textContent()).replace(/ ✕$/, '');
  assert.ok(rule.includes(': ') && (await page.locator('#headline').textContent()).includes(rule), rule);
  await page.keep('lab-failure');
  await page.locator('#time').fill('500');
  await until('the page shows another moment', async () => await clock(page) === 0.5);
  await mark.click();
  await until('the page shows the failure', async () => await clock(page) === failure);
  await page.keyboard.press('l');
  await mark.getByText(/[：].+ ✕/).waitFor();
  await page.check();
});

test('the number of entries fits its place', async () => {
  const page = await openLeader();
  const excess = await page.locator('.numbers').first().evaluate(async (place) => {
    const { en } = await import('/page/words-en.js');
    place.textContent = en.logNumbers({ last: 1e9, commit: 0 });
    return [place.scrollWidth - place.clientWidth, place.scrollHeight - place.parentElement.clientHeight];
  });
  assert.ok(Math.max(...excess) <= 0, `${excess}`);
  await page.check();
});

test('a run plays, pauses, and goes step by step', async () => {
  const page = await openLeader();
  await page.keyboard.press(' ');
  await until('time passes', async () => await clock(page) > 2.5);
  await page.keyboard.press(' ');
  const paused = await clock(page);
  // A step can be shorter than the clock shows.
  const click = (id) => page.locator(id).click();
  await until('steps forward', async () => (await click('#forward'), await clock(page) > paused));
  await until('steps back', async () => (await click('#back'), await clock(page) < paused));
  await page.check();
});

test('the past can be visited, and takes another path from there', async () => {
  const page = await openLeader();
  await page.keyboard.press('3');
  await page.locator('#node-actions [data-do=kill]').click();
  await page.locator('[data-node="3"].is-stopped').waitFor();
  assert.equal(await run(page), '#lab/0:spread;2.5:kill=3');
  await page.locator('#time').fill('2000');
  await page.locator('[data-node="3"].is-follower').waitFor();
  await page.keyboard.press('2');
  await page.locator('#tab-node h2').getByText('Node 2').waitFor();
  await page.locator('#node-actions [data-do=kill]').click();
  await page.locator('[data-node="2"].is-stopped').waitFor();
  await page.getByText('another path').waitFor();
  assert.equal(await run(page), '#lab/0:spread;2:kill=2');
  await page.goBack();
  await until('the old path is back', async () => (await run(page)) === '#lab/0:spread;2.5:kill=3');
  await page.check();
});

test('a message can be lost or delayed', async () => {
  for (const action of ['drop', 'hold']) {
    const page = await openLeader();
    while (await page.locator('[data-message]:not(.lost)').count() === 0) await page.locator('#forward').click();
    await page.locator('[data-message]:not(.lost)').first().press('Enter');
    await page.locator(`#message [data-do=${action}]`).click();
    await until(`the run contains ${action}`, async () => (await run(page)).includes(`:${action}=`));
    await page.locator('#events').getByText(/message \d+ (gets lost|takes 500 ms longer)/).waitFor();
    await page.check();
  }
});

test('a node shows its log and its latest Ready', async () => {
  const page = await openLeader();
  await page.keyboard.press('1');
  await page.locator('.entries').getByText('term 1').first().waitFor();
  await page.locator('.ready').first().waitFor();
  await page.keep('lab-node');
  await page.check();
});

test('a newcomer can break the simulated cluster, too', async () => {
  const page = await openLeader();
  await page.locator('#speed').selectOption('5');
  for (const name of ['write', 'stop', 'more', 'break', 'fail', 'heal']) {
    await page.locator(`[data-step=${name}]:enabled`).click();
  }
  await page.getByText('The cluster works again').waitFor();
  await page.check();
});

test('a run of the simulator can be watched, but not changed', async () => {
  const page = await open(`${address}#lab/simulate=1,chaos=5@2.5`);
  await page.locator('#try').getByText('recorded run').waitFor();
  await page.keyboard.press('1');
  await page.locator('#tab-node h2').getByText('Node 1').waitFor();
  assert.equal(await page.locator('#node-actions button, #node-links button').count(), 0);
  await page.check();
});

test('options start another run with the same actions', async () => {
  const page = await openLeader();
  await page.locator('#to-run').click();
  await page.locator('#options [name=nodes]').fill('5');
  await page.getByRole('button', { name: 'Start a new run' }).click();
  await page.locator('[data-node="5"]').waitFor();
  assert.equal(await run(page), '#lab/nodes=5;0:spread');
  await page.getByRole('button', { name: 'Remove these actions' }).click();
  await until('the actions are gone', async () => (await run(page)) === '#lab/nodes=5');
  await page.locator('[data-do=align]').click();
  await until('the timers are aligned', async () => (await run(page)).endsWith(':align'));
  await page.keep('lab-run');
  await page.check();
});

test('each step of each tour shows what it points at, at each size and in both languages', async () => {
  const { tours } = await (await fetch(`${address}lab/tours`)).json();
  assert.ok(tours.length >= 11);
  const page = await open(`${address}#lab/tour=write`);
  for (const { id, steps } of tours) {
    for (const [place, { at, look, text }] of steps.entries()) {
      const languages = place % 2 ? ['zh', 'en'] : ['en', 'zh'];
      await go(page, `#lab/tour=${id},step=${place + 1},language=${languages[0]}`);
      for (const language of languages) {
        if (language !== languages[0]) await page.keyboard.press('l');
        await page.locator('#told').getByText(text[language].slice(0, 20)).waitFor();
        await until(`${id} is at ${at} s`, async () => await clock(page) === at);
        for (const [width, height] of [[1280, 720], [853, 480], [768, 1024], [400, 700]]) {
          await page.setViewportSize({ width, height });
          const hidden = await page.evaluate(lookFor, look);
          assert.deepEqual(hidden, [], `${id}, step ${place + 1}, ${language}, ${width} × ${height}`);
          for (const theme of process.env.PICTURES ? ['light', 'dark'] : []) {
            await page.emulateMedia({ colorScheme: theme });
            await page.locator(`[data-theme=${theme}]`).waitFor();
            await page.keep(`tour-${id}-${place + 1}-${language}-${width}-${theme}`);
          }
        }
      }
    }
  }
  await page.check();
});

/**
 * Runs in the page: returns the parts that can't be seen, of those that a step points at and those of the stage, and
 * the messages that cover something else.
 */
async function lookFor(look) {
  // The messages are drawn in the next frame.
  await new Promise((resume) => { requestAnimationFrame(() => requestAnimationFrame(resume)); });
  const selectors = {
    node: (id) => `[data-node="${id}"]`, log: (id) => `[data-log="${id}"]`, message: (kind) => `[data-kind="${kind}"]`,
  };
  const isVisible = (element) => {
    const { left, top, right, bottom, width, height } = element.getBoundingClientRect();
    return width > 8 && height > 8 && left >= 0 && top >= 0 && right <= innerWidth + 1 && bottom <= innerHeight + 1;
  };
  const pointed = look.map((what) => what.split(':')).map(([part, which]) => selectors[part](which));
  const parts = ['#cluster', '#told .sentence', '#told .row', '#bars'];
  const hidden = [...pointed, ...parts].filter((selector) => ![...document.querySelectorAll(selector)].some(isVisible));
  const places = (selector) => [...document.querySelectorAll(selector)].map((element) => {
    const { left, top, right, bottom, width } = element.getBoundingClientRect();
    const { kind } = element.parentElement.dataset;
    return { kind, left, top, right, bottom, radius: width / 2, x: (left + right) / 2, y: (top + bottom) / 2 };
  });
  const [nodes, words, messages] = [places('.node .track'), places('.looked .said'), places('.message > path')];
  const edge = document.getElementById('cluster').getBoundingClientRect().left;
  const clamp = (value, from, to) => Math.min(Math.max(value, from), to);
  const covers = ({ left, top, right, bottom }) => ({ x, y, radius }) =>
    Math.hypot(clamp(x, left, right) - x, clamp(y, top, bottom) - y) < radius;
  const hides = (one) => (other) => one.kind !== other.kind && Math.hypot(one.x - other.x, one.y - other.y) < one.radius;
  return [
    ...hidden,
    ...words.filter(({ left }) => left < edge).map(({ kind }) => `the words of ${kind} are cut off`),
    ...words.filter((text) => nodes.some(covers(text))).map(({ kind }) => `the words of ${kind} cover a node`),
    ...messages.filter((one) => messages.some(hides(one))).map(({ kind }) => `${kind} covers another message`),
  ];
}

test('a presenter goes through a tour with the keyboard, and leaves it', async () => {
  const page = await openLeader();
  await page.locator('#to-tours').click();
  await page.locator('[data-tour=write]').click();
  const told = (text) => page.locator('#told').getByText(text).waitFor();
  await told('Three servers keep the same data');
  await page.keyboard.press('PageDown');
  await told('A client sends a write');
  assert.equal(await run(page), '#lab/tour=write,step=2,language=en');
  await until('time passes up to this step', async () => await clock(page) === 7.5);
  await page.keyboard.press('PageUp');
  await told('Three servers keep the same data');
  await page.keyboard.press('PageDown');
  await page.keyboard.press('PageUp');
  await until('time stands still at the start', async () => await clock(page) === 7.36
    && await page.locator('#play').getAttribute('aria-label') === 'Play');
  // While time passes, the key skips that.
  await page.evaluate(() => {
    for (const key of ['PageDown', ' ']) document.body.dispatchEvent(new KeyboardEvent('keydown', { key, bubbles: true }));
  });
  await until('the rest is skipped', async () => await clock(page) === 7.5);
  await page.keyboard.press('l');
  await told('客户端把写入请求');
  await page.keyboard.press('l');
  await page.keyboard.press('Escape');
  await page.locator('#side').waitFor();
  assert.match(await run(page), /@7\.5$/);
  await page.goBack();
  await page.locator('#told').waitFor({ state: 'hidden' });
  await page.check();
});

test('words explain themselves when they are pointed at or focused', async () => {
  const page = await open(`${address}#lab/tour=heartbeats,step=4,language=en`);
  const meaning = (text) => page.getByRole('tooltip').getByText(text).waitFor();
  await page.locator('#told [data-word=term]').first().hover();
  await meaning('A numbered period with at most one leader');
  await page.locator('#told [data-word=leader]').focus();
  await meaning('The node that receives all writes');
  await page.locator('.role[data-word=candidate]').hover();
  await meaning('A node that asks the others for their votes');
  await page.locator('#told .hint').hover();
  await page.getByRole('tooltip').waitFor({ state: 'hidden' });
  await page.keyboard.press('Escape');
  // The help covers the page. What it explains must be part of it.
  for (let time = 0; time < 2; time += 1) {
    await page.keyboard.press('?');
    await page.locator('#help [data-word=heartbeat]').first().hover();
    await page.locator('#help [role=tooltip]').getByText('A short message').waitFor();
    await page.keyboard.press('Escape');
    await page.locator('#help').waitFor({ state: 'hidden' });
  }
  await page.check();
});

test('the lab fits a narrow window', async () => {
  const page = await openLeader({ width: 400, theme: 'dark' });
  const excess = await page.evaluate(() => document.documentElement.scrollWidth - innerWidth);
  assert.ok(excess <= 0, `${excess} pixels too wide`);
  await page.keep('lab-400-dark');
  await page.check();
});
