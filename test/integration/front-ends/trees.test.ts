/** Task trees and wait chains through gRPC, the command line and the HTTP API. */
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { status } from '@grpc/grpc-js';
import { afterAll, beforeAll, describe, expect, test } from '@jest/globals';
import { stateOf } from '../../../src/client/queries/task-query.ts';
import { Broker } from '../../../src/wire/gen/agenthub/v1/broker_pb.ts';
import { causeName } from '../../../src/wire/native/tasks/task-state.ts';
import { TestBroker } from '../../support/brokers/broker.ts';
import { HttpClient } from '../../support/clients/http-api.ts';
import { until } from '../../support/inbox.ts';
import type { CommandResult } from '../../support/brokers/terminal.ts';
import { TestTerminal } from '../../support/brokers/terminal.ts';
import { TreeWorker } from '../../support/clients/tree-worker.ts';

const OWNER = 'token-of-the-owner';
const GUEST = 'token-of-the-guest';
const POLICY = `
rules:
  - { who: ['token:owner'], be: ['*'], work: ['*'], publish: ['*'], read: ['*'], manage: ['*'] }
  - { who: ['token:guest'], be: [guest], publish: ['*'] }
`;

const dir = mkdtempSync(join(tmpdir(), 'agenthub-trees-'));
let broker: TestBroker;
let worker: TreeWorker;
let http: HttpClient;

// In a namespace, because ledgers have unqualified names.
beforeAll(async () => {
  const [tokensFile, policyFile] = [join(dir, 'tokens'), join(dir, 'policy.yaml')];
  writeFileSync(tokensFile, `${OWNER} owner namespace=acme\n${GUEST} guest namespace=acme\n`);
  writeFileSync(policyFile, POLICY);
  broker = new TestBroker({ auth: { tokensFile, policyFile } });
  await broker.start();
  worker = await TreeWorker.connect(broker, OWNER);
  http = new HttpClient(broker.embedded.httpPort, { headers: as(OWNER) });

  await worker.run({ to: 'type:plan', id: 'trip', cost: 50, budget: 1000n });
  await worker.run({ to: 'type:search', id: 'flights', cost: 200 }, 'trip');
  await worker.run({ to: 'type:search', id: 'hotels', cost: 100 }, 'trip');
  await worker.publish([{ to: 'type:ocr', id: 'menu', cost: 7 }], 'hotels');
  await worker.run({ to: 'type:mail', id: 'notice', cost: 1 }, 'trip', true);
  await worker.publish([{ to: 'type:ocr', id: 'stamp', cost: 2 }], 'notice');
  await worker.complete('flights', 120);
  await Promise.all([worker.awaitChildren('trip'), worker.awaitChildren('hotels')]);
  await until(async () => (await tree('type:plan', 'trip'))[1]!.includes('120'));

  await worker.run({ to: 'chat', id: 'turn', serialKey: 'k' });
  await worker.publish([{ to: 'chat', id: 'aside', serialKey: 'k', requester: 'guest' }], 'turn');
  await worker.publish([{ to: 'chat', id: 'next', serialKey: 'k', requester: 'guest' }]);
  await worker.awaitChildren('turn');
});

afterAll(async () => {
  await worker.close();
  await broker.remove();
  rmSync(dir, { recursive: true });
});

function as(token: string): Record<string, string> {
  return { authorization: `Bearer ${token}` };
}

function run(...args: readonly string[]): Promise<CommandResult> {
  return new TestTerminal().run(
    ...args,
    '--broker',
    `127.0.0.1:${broker.embedded.grpcPort}`,
    '--token',
    OWNER,
  );
}

/** Depth, id, state, cost and total cost of each task. */
async function tree(mailbox: string, taskId: string, token = OWNER): Promise<string[]> {
  const { tasks } = await broker.call(Broker.method.getTaskTree, { mailbox, taskId }, as(token));
  return tasks.map(
    ({ depth, id, state, cost, costReported, totalCost }) =>
      `${depth} ${id} ${stateOf(state)} ${costReported ? '' : '~'}${cost} ${totalCost}`,
  );
}

async function chain(mailbox: string, taskId: string, token = OWNER): Promise<string[]> {
  const { wait } = await broker.call(Broker.method.getTask, { mailbox, taskId, explain: true }, as(token));
  const steps = wait!.chain.map((step) => `${step.mailbox} ${step.taskId} ${causeName(step.cause)}`);
  return wait!.cycle ? [...steps, 'cycle'] : steps;
}

describe('GetTaskTree', () => {
  test.each(['type:plan', ''])('lists the descendants of a root that is looked up in %j', async (mailbox) => {
    expect(await tree(mailbox, 'trip')).toEqual([
      '0 trip running ~50 278',
      '1 flights succeeded 120 120',
      '1 hotels running ~100 107',
      '2 menu queued ~7 7',
      '1 notice running ~1 1',
    ]);
  });

  test.each([
    ['a running sub-task', 'type:search', 'hotels', ['0 hotels running ~100 107', '1 menu queued ~7 7']],
    ['an ended sub-task', 'type:search', 'flights', ['0 flights succeeded 120 120']],
    ['a detached sub-task', 'type:mail', 'notice', ['0 notice running ~1 3', '1 stamp queued ~2 2']],
    ['a task without sub-tasks', 'chat', 'next', ['0 next queued ~0 0']],
  ])('lists the tree of %s', async (_title, mailbox, id, expected) => {
    expect(await tree(mailbox, id)).toEqual(expected);
  });

  test('lists an ended tree, but only the outcome for a caller that may merely publish to the mailbox', async () => {
    await worker.run({ to: 'ended', id: 'root', cost: 9 });
    await worker.run({ to: 'ended', id: 'child', keepResult: true }, 'root');
    await worker.publish([{ to: 'idle', id: 'grandchild' }], 'child');
    await worker.complete('root', 4);
    await until(
      async () => (await tree('ended', 'root')).filter((row) => row.includes('cancelled')).length === 2,
    );
    expect(await tree('ended', 'root')).toEqual([
      '0 root succeeded 4 4',
      '1 child cancelled ~0 0',
      '2 grandchild cancelled ~0 0',
    ]);
    expect(await tree('ended', 'child')).toEqual(['0 child cancelled ~0 0', '1 grandchild cancelled ~0 0']);
    expect(await tree('ended', 'root', GUEST)).toEqual(['0 root succeeded ~0 0']);
  });

  test.each([
    ['an unknown task', 'type:plan', 'none', OWNER, status.NOT_FOUND],
    ['an empty id', 'type:plan', '', OWNER, status.INVALID_ARGUMENT],
    ["another requester's task", 'type:plan', 'trip', GUEST, status.PERMISSION_DENIED],
    ["another requester's task in any mailbox", '', 'trip', GUEST, status.NOT_FOUND],
  ])('refuses %s', async (_title, mailbox, id, token, code) => {
    await expect(tree(mailbox, id, token)).rejects.toMatchObject({ code });
  });
});

describe('the chain of a wait', () => {
  test('leads to the descendant that really waits', async () => {
    expect(await chain('type:plan', 'trip')).toEqual([
      'type:search hotels subtasks',
      'type:ocr menu no-worker',
    ]);
  });

  test("is a cycle if a child needs its parent's serial key", async () => {
    expect(await chain('chat', 'turn')).toEqual(['chat aside serial-key', 'chat turn subtasks', 'cycle']);
    expect(await chain('chat', 'aside', GUEST)).toEqual([
      'chat turn subtasks',
      'chat aside serial-key',
      'cycle',
    ]);
  });

  test('enters another tree only for a caller that may see the holder of the key', async () => {
    expect(await chain('chat', 'next')).toHaveLength(4);
    expect(await chain('chat', 'next', GUEST)).toEqual([]);
  });
});

describe('the command line', () => {
  test('task tree prints states, times, cost and budget', async () => {
    const { stdout } = await run('task', 'tree', 'trip');
    expect(stdout.replaceAll(/\b(\d+(ms|s|m))+\b/g, 'T').replaceAll(/(?<=\w|\)) {2,}/g, ' | ')).toBe(
      [
        'ID | MAILBOX | STATE | WAITED | RAN | COST | TOTAL',
        'trip | type:plan | running (subtasks) | T | T | ~50 | 278',
        '├─ flights | type:search | succeeded | T | T | 120 | 120',
        '├─ hotels | type:search | running (subtasks) | T | T | ~100 | 107',
        '│  └─ menu | type:ocr | queued (no-worker) | T | ~7 | 7',
        '└─ notice (detached) | type:mail | running | T | T | ~1 | 1',
        '',
        '5 tasks: 3 running, 1 succeeded, 1 queued. Cost: 278 of a budget of 1,000.\n',
      ].join('\n'),
    );
  });

  test('task tree shortens a large tree, except with --all and in JSON', async () => {
    await worker.publish([{ to: 'idle', id: 'wide' }]);
    await worker.publish(
      Array.from({ length: 200 }, (_, n) => ({ to: 'idle', id: `leaf\u001b${n}`, cost: 2 })),
      'wide',
    );
    const show = async (...flags: string[]): Promise<string> =>
      (await run('task', 'tree', 'wide', ...flags)).stdout;
    expect(await show()).toMatch(
      /└─ … 190 more +190 queued +380\n\n201 tasks.*\nTo see all tasks, add --all/,
    );
    expect((await show('--all')).match(/─ leaf[ -~]/g)).toHaveLength(200);
    const { tasks } = JSON.parse(await show('-o', 'json'));
    expect(tasks).toHaveLength(201);
    expect(tasks[1]).toMatchObject({ depth: 1, state: 'queued', acceptedAt: expect.stringMatching(/Z$/) });
  });

  test('task tree asks for the mailbox of a task that it does not find', async () => {
    expect((await run('task', 'tree', 'none')).stderr).toContain(
      'agenthub task tree none --mailbox <mailbox>',
    );
  });

  test.each([
    [
      'trip',
      'it waits for its sub-task hotels in type:search, which waits for its sub-task menu in type:ocr, which has no worker. For details: agenthub task why menu --mailbox type:ocr',
      false,
    ],
    [
      'turn',
      'it waits for its sub-task aside in chat, which needs the serial key that task turn has. That is a cycle, so none of these tasks can end. Give sub-tasks another serial key than their ancestors, or none. To break the cycle now: agenthub task cancel aside --mailbox chat',
      true,
    ],
  ])('task why follows the chain of %s', async (id, why, cycle) => {
    expect(JSON.parse((await run('task', 'why', id, '-o', 'json')).stdout)).toMatchObject({
      why,
      wait: { cause: 'subtasks', chain: [{ id: expect.any(String) }, { id: expect.any(String) }], cycle },
    });
  });

  test('task publish sets the parent and the budget, and task get shows them', async () => {
    await run('task', 'publish', 'cli-parents', 'x', '--id', 'p', '--budget', '10');
    const publish = ['task', 'publish', 'cli', 'x', '--parent', 'p', '--parent-mailbox', 'cli-parents'];
    expect((await run(...publish, '--cost', '11')).stderr).toContain('budget');
    await run(...publish, '--id', 'c', '--detached', '--budget', '5');
    expect((await run('task', 'get', 'c')).stdout).toMatch(
      /budget +5\nparent +p in cli-parents \(detached\)\n/,
    );
    expect(JSON.parse((await run('task', 'get', 'c', '-o', 'json')).stdout)).toMatchObject({
      budget: 5,
      parent: { mailbox: 'cli-parents', id: 'p', detached: true, depth: 1 },
    });
  });

  test('a command of work fails its task at once if it ends with a refusal that no retry can change', async () => {
    await run('task', 'publish', 'shell', 'x', '--id', 'spent', '--budget', '10');
    const refused = await run('task', 'publish', 'shell', 'x', '--parent', 'spent', '--cost', '11');
    const stderrFile = join(dir, 'refusal');
    writeFileSync(stderrFile, refused.stderr);
    await run('task', 'publish', 'shell', 'x', '--id', 'caught', '--backoff', '1h');
    const script = `cat ${stderrFile} >&2; [ $TASK_ID = spent ] || echo 'no network' >&2; exit ${refused.code}`;
    await run('work', 'shell', '--exec', script, '--limit', '2');
    const stateOfTask = async (id: string): Promise<string> =>
      JSON.parse((await run('task', 'get', id, '--mailbox', 'shell', '-o', 'json')).stdout).state;
    expect([await stateOfTask('spent'), await stateOfTask('caught')]).toEqual(['dead', 'delayed']);
  });

  test.each(['--detached', '--parent-mailbox=a', '--parent=', '--budget=1.5'])(
    '%s alone is refused',
    async (flag) => {
      expect(await run('task', 'publish', 'refused', 'x', flag)).toMatchObject({
        code: 2,
        stderr: expect.stringContaining(flag.split('=')[0]!),
      });
    },
  );
});

describe('the HTTP API', () => {
  test('publishes a sub-task within a budget, and shows its parent and the tree', async () => {
    const tasks = '/v1/mailboxes/http/tasks';
    await http.post(`${tasks}?budget=10&cost=1`, 'x', { 'idempotency-key': 'p' });
    const child = await http.publish('http-children', 'x', 'parent=p&parentMailbox=http&cost=4');
    const refusal = await http.post(`${tasks}?parent=p&cost=6`, 'x');
    expect([refusal.status, refusal.json.limit]).toEqual([409, 'task.budget']);
    expect((await http.get(`${tasks}/p?payload=true`)).json.budget).toBe(10);
    const parent = { mailbox: 'http', id: 'p' };
    expect((await http.get(`${child}?payload=true`)).json.parent).toEqual({
      ...parent,
      detached: false,
      root: parent,
      depth: 1,
    });
    expect((await http.get(`${tasks}/p/tree`)).json).toMatchObject({
      budget: 10,
      tasks: [
        { depth: 0, ...parent, totalCost: 5 },
        {
          depth: 1,
          mailbox: 'http-children',
          state: 'queued',
          waitsFor: 'no-worker',
          cost: 4,
          costReported: false,
        },
      ],
    });
    await http.post(`${tasks}/p/cancel`);
    expect((await http.post(`${tasks}?parent=p`, 'x')).status).toBe(409);
  });

  test('explains a wait on request', async () => {
    const path = '/v1/mailboxes/chat/tasks/aside';
    expect((await http.get(path)).json.wait).toBeUndefined();
    expect((await http.get(`${path}?explain=true`)).json.wait).toEqual({
      cause: 'serial-key',
      blockedBy: 'turn',
      ahead: 1,
      workers: 1,
      willing: 1,
      chain: [
        { mailbox: 'chat', id: 'turn', cause: 'subtasks' },
        { mailbox: 'chat', id: 'aside', cause: 'serial-key' },
      ],
      cycle: true,
    });
  });

  test('a task token shows no other tasks', async () => {
    const path = '/v1/mailboxes/chat/tasks/turn';
    const headers = as((await http.post(`${path}/tokens`)).json.token);
    const { json } = await http.get(`${path}?explain=true`, { headers });
    expect([json.state, json.wait]).toEqual(['running', undefined]);
    expect((await http.get(`${path}/tree`, { headers })).status).toBe(403);
  });

  test.each(['detached=true', 'parentMailbox=a', 'parent=', 'budget=-1'])(
    '%s alone is a 400',
    async (query) => {
      const { status: code, json } = await http.post(`/v1/mailboxes/refused/tasks?${query}`, 'x');
      expect([code, json.field]).toEqual([400, query.split('=')[0]]);
    },
  );
});
