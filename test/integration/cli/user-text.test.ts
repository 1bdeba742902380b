/** No text of a user can pass for a line of a command, or control the terminal. */
import { afterAll, beforeAll, expect, test } from '@jest/globals';
import { connect, PermanentError, upload } from '../../../src/client/index.ts';
import { sharedBroker } from '../../support/brokers/broker.ts';
import { TestTerminal } from '../../support/brokers/terminal.ts';
import { until } from '../../support/inbox.ts';

const TEXT = 'a\nFORGED b\r\nFORGED c\rFORGED d\u001b[1EFORGED e\u0085FORGED f\u2028FORGED g\u202e\u009b2J\b';
/** Names can't have control characters. */
const NAME = 'n\u2028FORGED\u202e';
const FORGERY = /^\s*FORGED|[\p{Cc}\u2028\u202e](?<![\n\t])/mu;

const shared = sharedBroker();
const address = () => `127.0.0.1:${shared.broker.embedded.grpcPort}`;
const fields = {
  id: TEXT,
  type: NAME,
  payload: TEXT,
  contextId: TEXT,
  headers: { note: TEXT },
  retain: true,
};
const release = Promise.withResolvers<void>();
let hub;

const HANDLERS = {
  succeeds: async (_task, { step }) => step('plan', () => TEXT, { key: NAME }),
  uploads: () => upload(Buffer.from(TEXT)),
  fails: async (_task, { step }) => step(NAME, () => Promise.reject(new PermanentError(TEXT))),
  asks: async (_task, { ask }) => [
    await ask(TEXT, { answer: {} }),
    await ask(`${TEXT}?`, { answer: { title: TEXT } }),
  ],
  delegates: (_task, { request }) => request({ to: 'child' }),
  child: (_task, { ask }) => ask(TEXT, { answer: {} }),
  runs: (_task, { progress }) => (progress(5, TEXT), release.promise),
};

beforeAll(async () => {
  hub = await connect({ address: address(), agent: NAME, env: {}, logger: false });
  for (const [to, handler] of Object.entries(HANDLERS)) await hub.work(to, handler, { description: TEXT });
  const state = (mailbox) => hub.getTask({ mailbox, id: TEXT, includeHistory: true });
  for (const to of ['succeeds', 'uploads', 'fails', 'asks', 'delegates', 'runs', 'idle', 'shell', NAME])
    await hub.publish({ ...fields, to, requester: `${to}-caller` });
  await hub.publish({ to: 'daily', id: TEXT, payload: TEXT, repeat: { cron: '0 0 1 1 *', timeZone: 'UTC' } });
  await until(async () => (await state('asks')).state === 'suspended');
  await hub.answer({ mailbox: 'asks', id: TEXT }, TEXT);
  await until(async () => (await state('asks')).question?.schema !== undefined);
  await until(async () => (await state('delegates')).subtaskQuestions.length > 0);
  await until(async () => (await state('fails')).state === 'dead');
  await until(async () => (await state('runs')).progress !== undefined);
  await until(async () => (await state('succeeds')).state === 'succeeded');
});

afterAll(async () => {
  release.resolve();
  await hub.close({ graceMs: 0 });
});

/** Runs a command, and interrupts it once it has printed `last`. */
async function printed(command: string, last = ''): Promise<string> {
  const terminal = new TestTerminal();
  const args = command.split(' ').map((word) => (word === 'TEXT' ? TEXT : word));
  const ended = terminal.run('--broker', address(), ...args);
  const text = () => terminal.stdout.text + terminal.stderr.text;
  if (last !== '') await until(() => text().includes(last)).finally(() => terminal.interrupt());
  await ended;
  return text();
}

const inEach = (mailboxes: string, command: string) =>
  mailboxes.split(' ').map((mailbox) => [`${command} TEXT --mailbox ${mailbox}`, '']);

test.each([
  ...inEach('succeeds fails asks delegates runs idle daily unknown', 'task get'),
  ...inEach('fails asks delegates idle', 'task why'),
  ...inEach('delegates', 'task tree'),
  ...inEach('fails', 'task follow'),
  ...inEach('succeeds', 'task cancel'),
  ['task follow TEXT --mailbox asks', 'The answer must match'],
  ['task follow TEXT --mailbox delegates', 'To answer'],
  ...[
    'task result succeeds-caller TEXT --wait 10s',
    'task result uploads-caller TEXT --wait 10s',
    'task result fails-caller TEXT --wait 10s',
    'task publish other x --id TEXT',
    'task publish fails x --wait',
    'task list',
    'task search',
    'dead ls fails',
    'dead show fails TEXT',
    'dead replay idle TEXT',
    'schedule list',
    'agents',
    'mailboxes',
    'top --once',
    'work shell --exec false --limit 1',
  ].map((command) => [command, '']),
])('agenthub %s', async (command, last) => {
  const text = await printed(command, last);
  expect(text).toContain('FORGED');
  expect(text).not.toMatch(FORGERY);
});

test('the lines of a field continue below it, with a mark', async () => {
  expect(await printed('dead show fails TEXT')).toMatch(/^error( +).*a\n {3}\1\| FORGED b/m);
});

test('--json and --raw are exact', async () => {
  const command = 'task get TEXT --mailbox succeeds';
  expect(JSON.parse(await printed(`${command} --json`))).toMatchObject({ id: TEXT, headers: { note: TEXT } });
  expect(await printed(`${command} --raw result`)).toBe(TEXT);
});
