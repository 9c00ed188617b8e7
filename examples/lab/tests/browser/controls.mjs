// Tests of the lab's controls, which both of its forms must pass: the served page, and the single file.

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { open, until, watchForEnglish } from './harness.mjs';

/** Declares the tests for the lab at this address. `options` are those of `open`. */
export function testControls(address, options = {}) {
  const openRun = async (run, more) => {
    const page = await open(`${address}#lab/${run}`, { expected: [/status of 400/], ...options, ...more });
    await page.locator('#speed').selectOption('5');
    return page;
  };
  const shows = (page, place, text) => page.locator(place).getByText(text).first().waitFor();
  const hash = (page) => page.evaluate(() => decodeURIComponent(location.hash));

  test('the headline is true with cut links and erased disks', async () => {
    const page = await openRun('0:spread@3');
    await shows(page, '#headline', 'survives one failure');
    for (const [run, words] of [
      ['3:cut=2,3;3:cut=3,2@8', /Nodes 2, 3 run, but can't reach each other.*survives no failure/],
      ['3:cut=1,2;3:cut=2,1@8', /Node 2 runs, but isn't healthy.*survives no failure/],
      ['3:cut=2,3;4:kill=1@8', '2 of 3 nodes run, but no 2 of them can reach each other'],
      ['3:cut=1@3.2', 'Node 1 leads, but no healthy majority follows it'],
      ['3:wipe=1;3:wipe=2;3:wipe=3;4:restart=1;4:restart=2;4:restart=3@9', 'stopped for good'],
    ]) {
      await page.evaluate((to) => { location.hash = to; }, `#lab/0:spread;${run}`);
      await shows(page, '#headline', words);
    }
    await page.check();
  });

  test('a key and a value stay as they are typed, also in a link, or are refused with the reason', async () => {
    const page = await openRun('0:spread@3');
    const write = async (key, value) => {
      await page.getByLabel('Key').fill(key);
      await page.getByLabel('Value').fill(value);
      await page.getByLabel('Value').press('Enter');
    };
    const pairs = [['颜色', '蓝色'], ['hello world', ''], ['a=b,c;d@1', '"%41~2C": refused (x)'], ['..', '<b>😀']];
    for (const [key, value] of pairs) {
      await write(key, value);
      await shows(page, '#result', 'Confirmed as entry');
      await page.locator('#read').click();
      await shows(page, '#result', `“${key}” has the value “${value}”.`);
    }
    const before = await hash(page);
    await write('long', 'x'.repeat(33));
    await shows(page, '#result', /Refused.*at most 32 characters/);
    assert.equal(await hash(page), before);
    await page.locator('#read').click();
    await shows(page, '#result', '“long” has no value.');
    await page.locator('#share').click();
    await page.reload();
    await page.locator('[data-node="2"]').click();
    for (const [key, value] of pairs) await shows(page, '.values', `“${key}” has the value “${value}”.`);
    await page.check();
  });

  test('an action that has no effect says why, and the run goes on', async () => {
    for (const [run, action, why] of [
      ['0:spread;3:kill=1;3:kill=3@8', 'transfer', 'no majority'],
      ['0:spread;3:kill=1;3:kill=3@8', 'remove', 'no majority'],
      ['0:spread;3:kill=1@3.1', 'transfer', 'there is no leader'],
      ['0:spread;3:remove=1;3:remove=3@15', 'remove', 'it is the only voter'],
    ]) {
      const page = await openRun(run);
      await page.locator('[data-node="2"]').click();
      await page.locator(`[data-do=${action}]`).click();
      await shows(page, '#result.bad', why);
      await page.check();
    }
    const page = await openRun('0:spread@3');
    await page.locator('[data-node="2"]').click();
    for (const ms of ['-5', '1.5']) {
      await page.getByLabel('Delay in milliseconds').fill(ms);
      await page.locator('[data-do=delay]').click();
      await shows(page, '#result.bad', 'a whole number of milliseconds');
    }
    assert.equal(await hash(page), '#lab/0:spread@3');
    await page.locator('#add').dblclick();
    await shows(page, '#result', 'Requested');
    assert.equal(await hash(page), '#lab/0:spread;3:add');
    await page.check();
  });

  test('the experiment and the result follow the time', async () => {
    const page = await openRun('0:spread@3');
    for (const name of ['write', 'stop', 'more']) await page.locator(`[data-step=${name}]:enabled`).click();
    await page.locator('[data-step=break]:enabled').waitFor();
    await page.locator('#play').click();
    const now = await page.locator('#time').inputValue();
    await page.locator('#time').fill('2800');
    await page.locator('[data-step=write]').waitFor();
    assert.equal(await page.locator('#result').textContent(), '');
    await page.locator('#time').fill(String(Number(now) + 20));
    await page.locator('[data-step=break]').waitFor();
    await shows(page, '#result', 'Confirmed as entry');
    await page.check();
  });

  test('a phone shows all events', async () => {
    const page = await openRun(`0:spread;${'3:heal;'.repeat(30)}@4`, { width: 390 });
    await shows(page, '#events', 'all links work again');
    const hidden = await page.locator('#events').evaluate((list) => [list.scrollWidth - list.clientWidth, list.scrollHeight - list.clientHeight]);
    assert.ok(Math.max(...hidden) <= 0, `${hidden}`);
    await page.check();
  });

  test('no button of the lab brings English into a Chinese page', async () => {
    const page = await openRun('0:spread@3', { locale: 'zh-CN' });
    await page.locator('[data-node="3"]').waitFor();
    const english = await watchForEnglish(page);
    /** Clicks, and lets some time pass. */
    const press = async (selector) => {
      await page.locator(selector).click();
      await until(`${selector} has a result`, async () => !(await page.locator('#result').textContent()).includes('……'));
      await page.locator('#time').evaluate((slider) => {
        slider.value = Number(slider.value) + 1500;
        slider.dispatchEvent(new Event('input'));
      });
    };
    const choose = async (node) => {
      await page.locator('#to-try').click();
      await page.locator(`[data-node="${node}"]`).dispatchEvent('click');
      await page.locator('.ready').first().waitFor();
    };
    for (const selector of ['#write button:not([type])', '#read', '#add']) await press(selector);
    await choose(2);
    const actions = ['timeout', 'transfer', 'pause', 'resume', 'kill', 'restart', 'wipe', 'restart', 'timeout', 'delay', 'heal', 'cut'];
    for (const action of actions) await press(`[data-do=${action}]`);
    for (const selector of ['#heal', '[data-do=replace]']) await press(selector);
    await choose(3);
    await press('[data-do=remove]');
    await choose(1);
    await press('[data-do=cut]');
    for (const selector of ['#write button:not([type])', '#read', '#heal', '#to-run', '[data-do=align]', '[data-do=spread]']) await press(selector);
    for (const selector of ['#back', '#forward', '#share', '#to-tours', '#theme', '#help-button']) await page.locator(selector).click();
    assert.deepEqual(await english(), []);
    // A user's text stays as it is, even if the server uses the same words.
    await page.keyboard.press('Escape');
    await page.locator('#write [name=key]').fill('stopped');
    await press('#read');
    await shows(page, '#events', '读取 stopped');
    await page.check();
  });
}
