import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { promisify } from 'node:util';
import type { MessageInitShape } from '@bufbuild/protobuf';
import { create } from '@bufbuild/protobuf';
import type { sendUnaryData } from '@grpc/grpc-js';
import { Server, ServerCredentials, status } from '@grpc/grpc-js';
import { afterAll, beforeAll, describe, expect, test } from '@jest/globals';
import { Admin, ListAgentsResponseSchema } from '../../../src/wire/gen/agenthub/v1/admin_pb.ts';
import type { CardSchema } from '../../../src/wire/gen/agenthub/v1/registry_pb.ts';
import { Registry } from '../../../src/wire/gen/agenthub/v1/registry_pb.ts';
import { serviceDefinition } from '../../../src/wire/native/service.ts';
import { TestBroker } from '../../support/brokers/broker.ts';
import { until } from '../../support/inbox.ts';
import type { CommandResult } from '../../support/brokers/terminal.ts';
import { TestTerminal } from '../../support/brokers/terminal.ts';

const ADMIN = 'token-of-the-admin';
const PLANNER = 'token-of-the-planner';

const auth: Record<string, string> = { adminTokens: ADMIN };
const broker = new TestBroker({ auth });

beforeAll(async () => {
  auth.tokensFile = join(broker.dir, 'tokens');
  auth.policyFile = join(broker.dir, 'policy.yaml');
  writeFileSync(auth.tokensFile, `${PLANNER} planner\n`);
  writeFileSync(auth.policyFile, "rules: [{ name: planner, who: ['token:planner'], publish: ['open-*'] }]");
  await broker.start();
});

afterAll(() => broker.remove());

/** Starts a command against the broker, as an administrator unless the arguments have another token. */
function start(...args: readonly string[]): { terminal: TestTerminal; ended: Promise<CommandResult> } {
  const terminal = new TestTerminal({ PATH: process.env.PATH!, AGENTHUB_CLIENT_TOKEN: ADMIN });
  return { terminal, ended: terminal.run('--broker', `127.0.0.1:${broker.embedded.grpcPort}`, ...args) };
}

function cli(...args: readonly string[]): Promise<CommandResult> {
  return start(...args).ended;
}

async function json(...args: readonly string[]) {
  const { code, stdout, stderr } = await cli(...args, '--json');
  expect({ code, stderr }).toEqual({ code: 0, stderr: '' });
  return JSON.parse(stdout);
}

function put(mailbox: string, card: MessageInitShape<typeof CardSchema>) {
  return broker.call(Registry.method.putCard, { mailbox, card }, { authorization: `Bearer ${ADMIN}` });
}

describe('agents and work --description', () => {
  test('a described worker is listed below the agents, and stays listed as offline with its backlog', async () => {
    const worker = start('work', 'sorter', '--exec', 'sort', '--description', 'Sorts lines');
    await until(() => worker.terminal.stderr.text.includes('Working on'));
    expect((await cli('agents', 'sorter')).stdout).toMatch(
      /^AGENT .*\nsorter +sorter +worker .*\n\nMAILBOX .*\nsorter +online +0 +0 +Sorts lines\n$/,
    );
    const rows = await json('agents', 'sorter');
    expect(rows).toMatchObject([{ agent: 'sorter', mailbox: 'sorter' }]);
    expect(rows[0]).not.toHaveProperty('description');

    worker.terminal.interrupt();
    await worker.ended;
    await json('task', 'publish', 'sorter', 'b');
    expect((await cli('agents', 'sorter')).stdout.split('\n')).toEqual([
      'No agent whose name starts with sorter is attached to a mailbox.',
      '',
      'MAILBOX  STATE    QUEUED  RUNNING  DESCRIPTION',
      'sorter   offline       1        0  Sorts lines',
      '',
    ]);
    expect(await json('agents', 'sorter')).toEqual([]);
  });

  test('a worker without --description keeps the card of its mailbox', async () => {
    await put('plain', { description: 'Kept' });
    await json('task', 'publish', 'plain', 'x');
    expect((await cli('work', 'plain', '--exec', 'cat', '--limit', '1')).code).toBe(0);
    expect(await json('agents', '--cards', 'plain')).toMatchObject([{ description: 'Kept' }]);
  });

  test('a description that exceeds the size of a card stops the worker before it attaches', async () => {
    expect(await cli('work', 'wordy', '--exec', 'cat', '--description', 'x'.repeat(40_000))).toMatchObject({
      code: 2,
      stderr: expect.stringMatching(/^error: card/),
    });
  });

  test('without cards, agents adds nothing and agents --cards says so', async () => {
    expect(await cli('agents', 'nobody')).toEqual({
      code: 0,
      stdout: 'No agent whose name starts with nobody is attached to a mailbox.\n',
      stderr: '',
    });
    expect((await cli('agents', '--cards', 'nobody')).stdout).toBe(
      'No mailbox whose name starts with nobody has a card.\n',
    );
  });
});

describe('agents --cards', () => {
  test('JSON output has whole cards, whose schemas keep all digits of their numbers', async () => {
    const card = { description: 'Adds\nnumbers', examples: ['[1,2]'], tags: ['math'] };
    await put('type:add', { ...card, inputSchema: '{"maximum":18446744073709551615}' });
    const { stdout } = await cli('agents', '--cards', 'type:add', '-o', 'json');
    expect(stdout).toContain('"maximum": 18446744073709551615');
    expect(JSON.parse(stdout)).toEqual([
      {
        mailbox: 'type:add',
        ...card,
        inputSchema: { maximum: expect.any(Number) },
        updatedAt: expect.stringMatching(/^\d{4}-.*Z$/),
        online: false,
        workers: 0,
        queued: 0,
        running: 0,
        suspended: 0,
      },
    ]);
  });

  test('a caller who may not list agents gets the cards of the mailboxes that it may publish to', async () => {
    for (const mailbox of ['open-a', 'closed-a']) await put(mailbox, { description: 'Works' });
    expect((await cli('agents', '--token', PLANNER)).code).toBe(6);
    expect(await json('agents', '--cards', '--token', PLANNER)).toMatchObject([{ mailbox: 'open-a' }]);
  });

  test('--limit bounds the number of cards', async () => {
    for (const mailbox of ['many-b', 'many-a']) await put(mailbox, { description: 'Works' });
    expect(await json('agents', '--cards', 'many-', '--limit', '1')).toMatchObject([{ mailbox: 'many-a' }]);
  });

  test('a description is shortened to one line, and sends no control character to the terminal', async () => {
    const description = `\u001b[2Ja\r\nb\u009b1mc\u2028d\u202ee\t${'x'.repeat(200)}`;
    await put('noisy', { description });
    expect((await cli('agents', '--cards', 'noisy')).stdout).toMatch(
      /^MAILBOX .*\nnoisy +offline +0 +0 +\[2Ja b 1mc d e x{85}…\n$/,
    );
    const { stdout } = await cli('agents', '--cards', 'noisy', '-o', 'json');
    expect(stdout).not.toMatch(/[^\P{Cc}\n]/u);
    expect(JSON.parse(stdout)).toMatchObject([{ description }]);
  });
});

describe('agents --delete-card', () => {
  test('a card is deleted, and deleting it again is an error', async () => {
    await put('retired', { description: 'Old' });
    expect(await cli('agents', '--delete-card', 'retired')).toEqual({
      code: 0,
      stdout: 'Deleted the card of retired.\n',
      stderr: '',
    });
    expect(await cli('agents', '--delete-card', 'retired')).toMatchObject({
      code: 4,
      stderr: expect.stringContaining('retired has no card'),
    });
    await put('retired', { description: 'Old' });
    expect(await json('agents', '--delete-card', 'retired')).toEqual({ mailbox: 'retired', deleted: true });
  });

  test.each([
    ['a prefix', ['kept'], 2, /can't be used with a prefix/],
    ['--cards', ['--cards'], 2, /cannot be used with option '--cards'/],
    ['a token that may not manage the mailbox', ['--token', PLANNER], 6, /may not/],
  ])('a deletion with %s is refused, and the card stays', async (_what, args, code, message) => {
    await put('kept', { description: 'Kept' });
    expect(await cli('agents', '--delete-card', 'kept', ...args)).toMatchObject({
      code,
      stderr: expect.stringMatching(message),
    });
    expect(await json('agents', '--cards', 'kept')).toHaveLength(1);
  });
});

describe('a broker whose registry fails', () => {
  test.each([
    ['UNAVAILABLE', '', 7, /the cause/],
    ['INTERNAL', 'warning: the cards are not shown: the cause\n', 1, /the cause/],
  ] as const)(
    '%s fails --cards and --delete-card, but not the list of agents',
    async (name, stderr, code, message) => {
      const server = new Server();
      using _stop = { [Symbol.dispose]: () => server.forceShutdown() };
      const fail = (_call: unknown, done: sendUnaryData<never>) =>
        done({ code: status[name], details: 'the cause' });
      server.addService(serviceDefinition(Registry), { listCards: fail, deleteCard: fail });
      server.addService(serviceDefinition(Admin), {
        listAgents: (_call: unknown, done: sendUnaryData<object>) =>
          done(null, create(ListAgentsResponseSchema)),
      });
      const port = await promisify(server.bindAsync.bind(server))(
        '127.0.0.1:0',
        ServerCredentials.createInsecure(),
      );
      const agents = (...args: string[]) =>
        new TestTerminal().run('--broker', `127.0.0.1:${port}`, 'agents', ...args);

      expect(await agents()).toEqual({ code: 0, stdout: 'No agent is attached to a mailbox.\n', stderr });
      for (const args of [['--cards'], ['--delete-card', 'any']])
        expect(await agents(...args)).toEqual({ code, stdout: '', stderr: expect.stringMatching(message) });
    },
  );
});
