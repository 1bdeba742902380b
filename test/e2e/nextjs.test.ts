/** The app of examples/nextjs in Chromium, before and after the patch that moves it to AgentHub. */
import { readFileSync, rmSync, writeFileSync } from 'node:fs';
import { createConnection, createServer } from 'node:net';
import { join } from 'node:path';
import { pipeline } from 'node:stream';
import { afterAll, afterEach, beforeAll, describe, expect, test } from '@jest/globals';
import type { Page } from 'playwright-core';
import type { Hub } from '../../src/client/index.ts';
import { connect } from '../../src/client/index.ts';
import type { LocalBroker } from '../../src/client/testing/index.ts';
import { startBroker } from '../../src/client/testing/index.ts';
import { pack } from '../release/installed-package.ts';
import { Sandbox } from '../release/sandbox.ts';
import { CURRENT } from '../release/versions.ts';
import { sharedBrowser } from '../support/browser/browser.ts';
import { until } from '../support/inbox.ts';
import { NextApp } from '../support/web-app/next-app.ts';

const PATCH = 'examples/nextjs/agenthub.patch';
const NPM_FLAGS = ['--prefer-offline', '--no-audit', '--no-fund', '--ignore-scripts'];
const RECEIPT = { name: 'receipt.txt', mimeType: 'text/plain', buffer: Buffer.from('One teapot') };
/** The last words before the model waits for the removal of the file `hold`. */
const HELD = 'The money goes to card ****4242.';

const browser = sharedBrowser();
const sandbox = new Sandbox();
const app = new NextApp(join(sandbox.dir, 'app'));
const inApp = (file: string, ...args: string[]) => sandbox.runIn(app.dir, file, ...args);
const press = (page: Page, name: string) => page.getByRole('button', { name }).click();
const payments = () => app.output.split('Paid 40 euros.').length - 1;
const hold = () => writeFileSync(app.path('hold'), '');
const release = () => rmSync(app.path('hold'), { force: true });

async function send(page: Page, text: string): Promise<void> {
  await page.getByLabel('Message').fill(text);
  await press(page, 'Send');
}

/** Before React has hydrated the page, its form would reload it. */
function hydrated(page: Page): Promise<unknown> {
  return page.waitForFunction(
    `Object.keys(document.forms[0] ?? {}).some((key) => key.startsWith('__react'))`,
  );
}

/** Opens a new chat, and continues it up to the last text of the first answer. */
async function approveRefund(): Promise<Page> {
  const page = await browser.open(app.origin);
  await hydrated(page);
  await page.getByLabel('Attachment').setInputFiles(RECEIPT);
  await send(page, 'My teapot is broken.');
  await press(page, 'Approve');
  await page.getByText(HELD).waitFor();
  return page;
}

/** Ids are random. */
function withoutIds(json: string) {
  return JSON.parse(json, (key, value) => (key === 'id' || key === 'toolCallId' ? undefined : value));
}

function savedMessages(page: Page) {
  return withoutIds(readFileSync(app.path(`chats${new URL(page.url()).pathname}.json`), 'utf8'));
}

/** Waits for the end of an answer, and returns what the page shows and what the app has saved. */
async function outcome(page: Page, lastText = `${HELD} Goodbye.`) {
  await page.getByText(lastText).waitFor();
  await page.getByRole('status').getByText('ready').waitFor();
  return { shown: await page.getByRole('article').allInnerTexts(), saved: savedMessages(page) };
}

/** Approves one refund, denies another one, and loads the chat again. */
async function twoTurns() {
  const page = await approveRefund();
  const first = await outcome(page);
  const posted = page.waitForRequest((request) => request.method() === 'POST');
  await send(page, 'Once more.');
  const sent = withoutIds((await posted).postData()!);
  await press(page, 'Deny');
  const second = await outcome(page, 'I have paid nothing. Goodbye.');
  await page.reload();
  await hydrated(page);
  return { first, sent, second, reloaded: await outcome(page, 'I have paid nothing. Goodbye.') };
}

let tarball: string;
let original: Awaited<ReturnType<typeof twoTurns>>;

beforeAll(async () => {
  [tarball] = await Promise.all([
    pack(sandbox, 'packages/client'),
    inApp('npm', 'ci', ...NPM_FLAGS).then(() => app.build()),
  ]);
  await app.serve('start');
  original = await twoTurns();
  await app.kill();
});

afterEach(release);
afterAll(() => app.kill());

test('without AgentHub, the app uses each feature', () => {
  const [question, answer] = original.first.saved;
  expect(question.parts).toMatchObject([{ type: 'file', filename: 'receipt.txt' }, { type: 'text' }]);
  expect(answer.parts.filter(({ type }) => type !== 'step-start')).toMatchObject([
    { type: 'reasoning', text: expect.stringContaining('language en') },
    { type: 'text', text: 'Thank you for receipt.txt (text/plain).' },
    { type: 'tool-lookUpOrder', output: { euros: 40 } },
    { type: 'tool-getTimeZone', output: expect.any(String) },
    { type: 'source-url' },
    { type: 'text' },
    { type: 'tool-refund', output: 'paid', approval: { approved: true } },
    { type: 'text', text: `${HELD} Goodbye.` },
  ]);
  expect([original.reloaded, payments()]).toEqual([original.second, 1]);
});

test('the patch changes at most 25 lines, and names the current version of the client', () => {
  const changes = CURRENT.read(PATCH).match(/^[+-](?!\+\+ |-- ).*/gm)!;
  expect(changes.length).toBeLessThanOrEqual(25);
  const { version } = JSON.parse(CURRENT.read('packages/client/package.json'));
  expect(changes).toContain(`+    "agenthub-client": "^${version}",`);
});

describe('with the patch', () => {
  let broker: LocalBroker;
  let hub: Hub;
  let build: { output: string; connections: number };

  const serve = (command: 'start' | 'dev', env = {}) =>
    app.serve(command, { AGENTHUB_BROKER_ADDR: broker.address, ...env });
  const running = () => Array.fromAsync(hub.listTasks({ mailbox: 'type:chat', states: ['running'] }));

  /** Builds with an address at which no broker runs, and counts the attempts to connect. */
  async function buildWithoutBroker() {
    let connections = 0;
    const trap = createServer((socket) => (connections++, socket.destroy()));
    await new Promise<void>((resolve) => trap.listen(0, '127.0.0.1', resolve));
    const env = { AGENTHUB_BROKER_ADDR: `127.0.0.1:${trap.address().port}` };
    const output = await app.build(env).finally(() => trap.close());
    return { output, connections };
  }

  beforeAll(async () => {
    await inApp('git', 'apply', CURRENT.path(PATCH));
    await inApp('npm', 'install', tarball, ...NPM_FLAGS);
    [build, broker] = await Promise.all([
      buildWithoutBroker(),
      startBroker({ flags: ['--session-grace-ms=100ms'] }),
    ]);
    hub = await connect({ address: broker.address, env: {}, logger: false });
    await serve('start');
  });

  afterAll(async () => {
    await app.kill();
    await hub?.close({ graceMs: 0 });
    await broker?.stop();
  });

  test('the app is formatted, and builds with a type check, without a broker and without warnings', async () => {
    const oxfmt = CURRENT.path('tools/lint/node_modules/.bin/oxfmt');
    await inApp(oxfmt, '--check', '--config', CURRENT.path('.oxfmtrc.jsonc'), 'app', 'lib', '*.ts');
    expect(build).toEqual({ output: expect.stringContaining('Finished TypeScript'), connections: 0 });
    expect(build.output).not.toMatch(/warn|⚠/i);
  });

  test('the page shows, sends and saves the same messages', async () => {
    const before = payments();
    expect(await twoTurns()).toEqual(original);
    expect(payments()).toBe(before + 1);
  });

  test.each([
    ['a reload', () => Promise.resolve()],
    ['kill -9 of the server and a reload', () => serve('start')],
  ])('an answer continues after %s, and the tool runs once', async (_, interrupt) => {
    const before = payments();
    hold();
    const page = await approveRefund();
    await interrupt();
    await page.reload();
    await page.getByRole('status').getByText('streaming').waitFor();
    await page.getByText(HELD).waitFor();
    release();
    expect(await outcome(page)).toEqual(original.first);
    expect(payments()).toBe(before + 1);
  });

  test('Stop cancels the turn, and the app saves the partial answer', async () => {
    hold();
    const page = await approveRefund();
    const [task] = await running();
    await press(page, 'Stop');
    const { shown } = await outcome(page, HELD);
    expect(shown).toEqual(original.first.shown.map((text) => text.replace(' Goodbye.', '')));
    expect((await hub.getTask({ ...task, includeHistory: true }))?.state).toBe('cancelled');
    await until(() => savedMessages(page)[1].parts.at(-1).text === `${HELD} `);
  });

  test('a server that starts while its broker is down serves pages, and answers later', async () => {
    let isUp = false;
    const [host, port] = broker.address.split(':');
    const gate = createServer((socket) =>
      isUp ? pipeline(socket, createConnection(Number(port), host), socket, () => {}) : socket.destroy(),
    );
    await new Promise<void>((resolve) => gate.listen(0, '127.0.0.1', resolve));
    await serve('start', { AGENTHUB_BROKER_ADDR: `127.0.0.1:${gate.address().port}` });
    expect((await fetch(app.origin)).status).toBe(200);
    isUp = true;
    expect(await outcome(await approveRefund())).toEqual(original.first);
    await app.kill();
    gate.close();
  });

  test('in next dev, an answer continues during a hot reload of the page and of the route', async () => {
    const edit = (file: string, from: string, to: string) =>
      writeFileSync(app.path(file), readFileSync(app.path(file), 'utf8').replace(from, to));
    // `next dev` asks this registry for its latest version.
    const registry = await sandbox.listen((_request, response) => response.writeHead(404).end());
    await serve('dev', { npm_config_registry: registry });
    hold();
    const page = await approveRefund();
    // At a hot reload, `useChat` starts again from the messages with which the page was loaded.
    await page.reload();
    await page.getByText(HELD).waitFor();
    edit('app/[id]/chat.tsx', '>Send<', '>Send now<');
    edit('app/api/chat/[[...path]]/route.ts', 'export {', "console.log('Edited route.');\nexport {");
    await page.getByRole('button', { name: 'Send now' }).waitFor();
    release();
    expect(await outcome(page)).toEqual(original.first);

    await send(page, 'Once more.');
    await press(page, 'Deny');
    expect(await outcome(page, 'I have paid nothing. Goodbye.')).toEqual(original.second);
    expect(app.output).toContain('Edited route.');
  });
});
