/** Repairing failed tasks with the command line and the HTTP API. */
import { Readable } from 'node:stream';
import { afterAll, beforeAll, describe, expect, test } from '@jest/globals';
import type { Hub } from '../../../src/client/index.ts';
import { connect, PermanentError } from '../../../src/client/index.ts';
import { TestBroker } from '../../support/brokers/broker.ts';
import { TestTerminal } from '../../support/brokers/terminal.ts';
import { HttpClient } from '../../support/clients/http-api.ts';
import { until } from '../../support/inbox.ts';

const broker = new TestBroker({});
let hub: Hub;
let http: HttpClient;
let address: string;

beforeAll(async () => {
  await broker.start();
  address = `127.0.0.1:${broker.embedded.grpcPort}`;
  hub = await connect({ address, namespace: 'acme', logger: false });
  http = new HttpClient(broker.embedded.httpPort, { headers: { 'agenthub-namespace': 'acme' } });
});
afterAll(async () => {
  await hub.close();
  await broker.remove();
});

/** With `typed`, standard input is a terminal. */
function cli(line: string, typed?: string) {
  const stdin = Object.assign(Readable.from([typed ?? '']), { isTTY: typed !== undefined });
  return new TestTerminal({}, stdin).run('--broker', address, '--namespace', 'acme', ...line.split(' '));
}

/** Fails tasks with a bad prompt, and then corrects it. The task `paid` pays before it fails. */
async function failed(to: string, ...ids: string[]) {
  let isFixed = false;
  const calls: string[] = [];
  await hub.work(to, async (task, { step }) => {
    const record = (name: string) => void (isFixed && calls.push(`${task.id} ${name}`));
    for (const key of ['front', 'back']) await step('scan', () => record('scan'), { key });
    for (const _ of [1, 2]) await step('look', () => record('look'));
    const answer = await step('model', () => record('model') ?? (isFixed ? '40' : 'Sure!'));
    if (task.id === 'paid') await step('pay', () => record('pay'));
    return step('save', () =>
      answer === '40' ? answer : Promise.reject(new PermanentError('not a number')),
    );
  });
  const base = `/v1/mailboxes/${to}`;
  const reaches = (id: string, state: string) =>
    until(async () => (await http.get(`${base}/tasks/${id}`)).json.state === state);
  for (const id of ids) {
    await hub.publish({ to, id, retain: true });
    await reaches(id, 'failed');
  }
  isFixed = true;
  const dead = async () => (await http.get(`${base}/dead-letters`)).json.tasks.map(({ id }) => id);
  return { base, calls, reaches, dead };
}

describe('dead replay --from', () => {
  test('lists what runs again, and replays only after a confirmation', async () => {
    const { calls, reaches, dead } = await failed('one', 'a');
    const command = 'dead replay one a --from model';
    const stdout = expect.stringMatching(/OUTCOME\na +model +succeeded\na +save +failed\n/);
    expect(await cli(command)).toEqual({ code: 5, stdout, stderr: expect.stringContaining('--confirm') });
    expect(await cli(command, 'n\n')).toMatchObject({ code: 8, stdout });
    expect(await dead()).toEqual(['a']);
    expect(await cli(command, 'y\n')).toMatchObject({ code: 0, stdout });
    await reaches('a', 'succeeded');
    expect(calls).toEqual(['a model']);
  });

  test('takes each value that dead show lists', async () => {
    await failed('shown', 'a');
    const rows = (await cli('dead show shown a')).stdout.matchAll(/(\S+) +(?:succeeded|failed) +\d/g);
    const values = [...rows].map((row) => row[1]);
    expect(values).toEqual([
      'scan:front',
      'scan:back',
      expect.any(String),
      expect.any(String),
      'model',
      'save',
    ]);
    for (const [index, value] of values.entries())
      expect((await cli(`dead replay shown a --from ${value}`)).stdout.match(/^a /gm)).toHaveLength(
        6 - index,
      );
  });

  test('with --all, skips a task whose later step has succeeded, and says so', async () => {
    const { dead } = await failed('many', 'a', 'paid', 'b');
    const { code, stdout, stderr } = await cli('dead replay many --all --from model --confirm -o json');
    expect([code, JSON.parse(stdout)]).toEqual([5, { mailbox: 'many', replayed: 2, skipped: 1 }]);
    expect(stderr).toContain('skipped paid: ');
    expect(stderr).toMatch(/tasks a, b: .* if its name or key depends/);
    expect(await dead()).toEqual(['paid']);
  });

  test('fails for an empty, unknown or ambiguous step, and for an unknown task', async () => {
    const { dead } = await failed('wrong', 'a');
    const codeOf = async (rest: string) => (await cli(`dead replay --confirm ${rest}`)).code;
    expect(await codeOf('wrong a --from=')).toBe(2);
    expect(await codeOf('wrong --all --from typo')).toBe(5);
    expect(await codeOf('wrong a --from scan')).toBe(5);
    expect(await codeOf('empty --all --from model')).toBe(4);
    expect(await dead()).toEqual(['a']);
    expect(await codeOf('wrong a absent --from model')).toBe(5);
    expect(await dead()).toEqual([]);
  });
});

test('over HTTP, posting a plan replays its tasks from the step, once', async () => {
  const { base, calls, reaches, dead } = await failed('planned', 'a', 'paid');
  const path = `${base}/dead-letters/replay-from-step`;
  const plan = await http.get(`${path}?step=model`);
  expect(plan.json).toMatchObject({
    tasks: [
      {
        id: 'a',
        calls: [
          { name: 'model', succeeded: true },
          { name: 'save', succeeded: false },
        ],
        cautions: [expect.stringContaining('if its name or key depends')],
      },
    ],
    skipped: [{ id: 'paid' }],
  });
  const post = (change: object) => http.post(path, JSON.stringify({ ...plan.json, ...change }));
  for (const tasks of [[], [{ id: 'a' }], Array(1001).fill(plan.json.tasks[0])])
    expect((await post({ tasks })).status).toBe(400);
  expect((await post({ step: 'scan:front' })).status).toBe(409);
  expect(await dead()).toEqual(['a', 'paid']);
  expect((await post({})).json).toEqual({ replayed: 1 });
  await reaches('a', 'succeeded');
  expect((await post({})).status).toBe(409);
  expect(calls).toEqual(['a model']);
});

test('after task rerun, the original is replayed only by its id and with a confirmation', async () => {
  const { base, calls, reaches, dead } = await failed('copied', 'a');
  for (const _ of [1, 2]) {
    const { stdout } = await cli('task rerun a --mailbox copied --new-id copy -o json');
    expect(JSON.parse(stdout)).toEqual({ id: 'copy', mailbox: 'copied' });
  }
  expect((await cli('task rerun a --mailbox copied')).stderr).toContain('already run again as task copy');
  await reaches('copy', 'succeeded');
  expect(calls).toHaveLength(5);
  await http.post(`${base}/pause`);
  expect((await cli('dead show copied a')).stdout).toMatch(/run again as +copy/);
  expect((await cli('task why a --mailbox copied')).stdout).toMatch(/run again.* agenthub task why .*copy/);
  expect((await http.post(`${base}/dead-letters/replay`)).json).toMatchObject({
    replayed: 0,
    skippedReruns: 1,
  });
  for (const rest of ['--all --confirm', '--all --confirm --from model', 'a', 'a --from model'])
    expect((await cli(`dead replay copied ${rest}`)).stderr).toContain('run again');
  expect(await dead()).toEqual(['a']);
  expect(await cli('dead replay copied a --confirm')).toMatchObject({ code: 0 });
  expect(await dead()).toEqual([]);
});

test('the result of a failed task downloads as an error, until a replay has succeeded', async () => {
  const { base, reaches } = await failed('download', 'a');
  const result = `${base}/tasks/a/result`;
  const detail = expect.stringMatching(/has failed: .*not a number/);
  expect((await http.get(result)).json).toMatchObject({ status: 409, detail });
  expect(await http.get(`${result}?ifSucceeded=false`)).toMatchObject({ status: 200, text: '' });
  const printed = await cli('task get a --mailbox download --raw result');
  expect(printed).toMatchObject({ code: 3, stdout: '', stderr: expect.stringContaining('not a number') });
  await cli('dead replay download a --from model --confirm');
  await reaches('a', 'succeeded');
  expect(await http.get(result)).toMatchObject({ status: 200, text: '40' });
});

test('the result of a cancelled or an expired task downloads as an error', async () => {
  const tasks = '/v1/mailboxes/unserved/tasks';
  await hub.publish({ to: 'unserved', id: 'cancelled', retain: true });
  await hub.cancel({ mailbox: 'unserved', id: 'cancelled' });
  await hub.publish({ to: 'unserved', id: 'expired', ttlMs: 1 });
  await until(async () => (await http.get(`${tasks}/expired`)).json.state === 'expired');
  for (const id of ['cancelled', 'expired'])
    expect((await http.get(`${tasks}/${id}/result`)).json).toMatchObject({
      status: 409,
      detail: expect.stringContaining(id),
    });
});
