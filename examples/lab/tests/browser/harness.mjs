// Starts servers and a headless browser, and ends them after the tests.

import { execFileSync, spawn } from 'node:child_process';
import { once } from 'node:events';
import { accessSync, mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { createServer } from 'node:net';
import { tmpdir } from 'node:os';
import path from 'node:path';
import { after } from 'node:test';
import { chromium } from 'playwright-core';

/** Timeout for everything that must happen eventually. It is generous, because the machine may be busy. */
export const LONG = 60_000;
const root = path.resolve(import.meta.dirname, '../../../..');
export const target = path.resolve(root, process.env.CARGO_TARGET_DIR ?? 'target');
const program = process.env.RAFT_KV ?? path.join(target, 'debug/raft-kv');
const pictures = path.join(target, 'browser');
mkdirSync(pictures, { recursive: true });

/** Returns the path of an installed Chromium. The headless shell comes first, because it takes less processor time. */
function findBrowser() {
  const names = ['chromium-headless-shell', 'chromium', 'chromium-browser', 'google-chrome'];
  const places = names.flatMap((name) => process.env.PATH.split(':').map((place) => path.join(place, name)));
  const found = places.find((place) => {
    try {
      accessSync(place);
      return true;
    } catch {
      return false;
    }
  });
  if (!found) throw new Error(`found none of ${names.join(', ')} on PATH; install Chromium`);
  return found;
}

/** Polls until the condition returns something. */
export async function until(what, condition) {
  for (const start = Date.now(); ;) {
    const result = await condition();
    if (result) return result;
    if (Date.now() - start > LONG) throw new Error(`timed out: ${what}`);
    await new Promise((resume) => { setTimeout(resume, 50); });
  }
}

/** Starts raft-kv. Stops it and removes its directory in the end. */
function run(options, directory) {
  const server = spawn(program, options, { stdio: ['pipe', 'pipe', 'inherit'] });
  const ended = new Promise((resolve) => { server.on('exit', resolve); });
  after(async () => {
    server.kill('SIGINT');
    await ended;
    if (directory) rmSync(directory, { recursive: true, force: true });
  });
  return server;
}

/** Starts raft-kv and returns the address of the page that it prints. */
async function start(options, directory) {
  const server = run(options, directory);
  let output = '';
  server.stdout.on('data', (text) => { output += text; });
  return until(`raft-kv ${options.join(' ')} prints the address of its page`, () => {
    if (server.exitCode !== null) throw new Error(`raft-kv ended: ${output}`);
    return /^\s*(?:.*lab is at )?(http:\/\/[^\s#]+)(?:#\S*)?\s*$/m.exec(output)?.[1];
  });
}

const newDirectory = () => mkdtempSync(path.join(tmpdir(), 'raft-kv-page-'));

/** Returns the address of a port that was free a moment ago. */
async function freeAddress() {
  const server = createServer().listen(0, '127.0.0.1');
  await once(server, 'listening');
  const address = `127.0.0.1:${server.address().port}`;
  server.close();
  return address;
}

/**
 * Starts a server that accepts only clients with this token, and returns its address. Another program can take a port
 * before the server does. The server then ends, and the next attempt chooses other ports.
 */
export async function startServer(token, attempts = 3) {
  const [directory, http, raft] = [newDirectory(), await freeAddress(), await freeAddress()];
  const tokens = path.join(directory, 'tokens');
  writeFileSync(tokens, `read ${token}\n`);
  const options = ['--id', '1', '--cluster', `1/${raft}`, '--raft-addr', raft, '--http-addr', http,
    '--tokens', tokens, '--data-dir', path.join(directory, 'data')];
  execFileSync(program, ['bootstrap', ...options]);
  const server = run(['start', ...options], directory);
  const isHealthy = () => fetch(`http://${http}/health`).then(({ ok }) => ok, () => false);
  await until('the server is healthy or ends', async () => server.exitCode !== null || isHealthy());
  if (server.exitCode === null) return `http://${http}/`;
  if (attempts === 1) throw new Error(`the server ended with status ${server.exitCode}`);
  return startServer(token, attempts - 1);
}

/** Starts a cluster with an empty data directory. */
export async function startCluster(nodes = 3) {
  const directory = newDirectory();
  return start(['cluster', '--nodes', String(nodes), '--base-port', '0', '--data-dir', directory], directory);
}

/** Starts the lab. */
export const startLab = () => start(['lab']);

let browser;
after(() => browser?.close());

/**
 * Opens a page. `expected` are patterns of console messages that the test causes on purpose; any other message
 * fails the test when it calls `page.check()`.
 */
export async function open(address, { width = 1280, height = 800, theme = 'light', expected = [], ...more } = {}) {
  // Where there is no graphics card, imitating one takes longer than drawing without.
  browser ??= await chromium.launch({ executablePath: findBrowser(), args: ['--disable-gpu'] });
  const context = await browser.newContext({ viewport: { width, height }, colorScheme: theme, locale: 'en', ...more });
  const page = await context.newPage();
  page.setDefaultTimeout(LONG);
  const complaints = [];
  page.on('console', (message) => {
    // The page asks for the health all the time, so also while the node that responds is killed.
    if (!message.location().url.endsWith('/cluster/health')) complaints.push(message.text());
  });
  page.on('pageerror', (error) => complaints.push(String(error)));
  await page.goto(address);
  page.check = async () => {
    const unexpected = complaints.filter((text) => !expected.some((pattern) => pattern.test(text)));
    if (unexpected.length) throw new Error(`the console isn't clean:\n${unexpected.join('\n')}`);
    await context.close();
  };
  page.keep = (name) => page.screenshot({ path: path.join(pictures, `${name}.png`), fullPage: width < 900 });
  return page;
}

/** The Latin words that a Chinese page may show: names, the names of messages, and what the experiment writes. */
const NAMES = new RegExp(['raft-kv \\w+', 'Raft', 'Ready', 'EN', 'greeting', 'hello(-\\d)?',
  '(AppendEntries|Heartbeat|RequestVote|PreVote|ReadIndex)(Reply)?', 'InstallSnapshot', 'TimeoutNow', 'TransferLeader',
  'Propose', 'Ticket', 'Receipt', 'Request', 'Answer', 'Refusal'].join('|'), 'g');

/** Collects each text that the page shows from now on, however briefly. Returns a function for the English ones. */
export async function watchForEnglish(page) {
  await page.evaluate(() => {
    window.seen = new Set();
    const look = () => {
      const walker = document.createTreeWalker(document.documentElement, NodeFilter.SHOW_TEXT);
      while (walker.nextNode()) {
        const { parentElement, data } = walker.currentNode;
        if (!parentElement.closest('script, style, code, pre, kbd')) window.seen.add(data);
      }
      for (const element of document.querySelectorAll('[title], [aria-label]')) {
        window.seen.add(element.getAttribute('title') ?? '').add(element.getAttribute('aria-label') ?? '');
      }
    };
    new MutationObserver(look).observe(document.documentElement, { childList: true, characterData: true, subtree: true });
    look();
  });
  return async () => (await page.evaluate(() => [...window.seen])).filter((text) => /[a-z]{2}/i.test(text.replace(NAMES, '')));
}
