// Tests the lab as a page without a server. The browser opens it from the disk, and has no network.

import assert from 'node:assert/strict';
import path from 'node:path';
import { test } from 'node:test';
import { pathToFileURL } from 'node:url';
import { testControls } from './controls.mjs';
import { open, startLab, target } from './harness.mjs';

const address = pathToFileURL(path.join(target, 'lab/index.html')).href;

testControls(address, { offline: true });

test('a tour works without a server', async () => {
  const page = await open(`${address}#lab/tour=write,step=1,language=en`, { offline: true });
  const told = (text) => page.locator('#told').getByText(text).waitFor();
  await told('Three servers keep the same data');
  await page.locator('.node.is-leader').waitFor();
  await page.keyboard.press('PageDown');
  await told('A client sends a write');
  await page.locator('[data-kind=Request]').first().waitFor();
  await page.keep('web-tour');
  await page.check();
});

test('runs are the same in the browser and on the server, byte for byte', async () => {
  const server = await startLab();
  const page = await open(address, { offline: true });
  const { tours } = await (await fetch(`${server}lab/tours`)).json();
  const runs = [
    ...tours.map(({ run }) => run),
    ...[2, 3, 4].map((seed) => `nodes=5,seed=${seed};1:write=a,b;3:kill=1;6:restart=1`),
    ...[1, 2, 3, 4, 5].map((seed) => `simulate=${seed}`),
  ];
  const questions = ['tours', 'options', ...runs.flatMap((run) => [
    `frames?${new URLSearchParams({ run, from: 0, to: 10 })}`, `node?${new URLSearchParams({ run, at: 5, node: 1 })}`,
  ])];
  const ask = async (question) => {
    const response = await fetch(question);
    return [response.status, await response.text()];
  };
  for (const question of questions) {
    const [expected, found] = await Promise.all([ask(`${server}lab/${question}`), page.evaluate(ask, `/lab/${question}`)]);
    // Only the server indents its answers.
    expected[1] = expected[1].replace(/\n */g, '').replace(/(?<!\\)": /g, '":');
    assert.ok(found[0] === expected[0] && found[1] === expected[1], `${question}: ${difference(found[1], expected[1])}`);
  }
  await page.check();
});

/** Shows where two texts begin to differ. */
function difference(found, expected) {
  const at = [...found].findIndex((letter, place) => letter !== expected[place]);
  return `${found.slice(at - 40, at + 40)} instead of ${expected.slice(at - 40, at + 40)}`;
}
