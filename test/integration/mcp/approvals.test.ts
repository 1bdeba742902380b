import { PassThrough } from 'node:stream';
import { afterAll, beforeAll, describe, expect, test } from '@jest/globals';
import { Client, StreamableHTTPClientTransport } from '@modelcontextprotocol/client';
import { connect } from '../../../src/client/index.ts';
import { StdioTransport } from '../../../src/frontend/mcp/stdio-transport.ts';
import { sharedBroker } from '../../support/brokers/broker.ts';
import { TestCluster } from '../../support/brokers/cluster.ts';
import { TestTerminal } from '../../support/brokers/terminal.ts';
import { suggestedArguments } from '../../support/clients/mcp-caller.ts';
import { longTest } from '../../support/full-form.ts';
import { NatsServer } from '../../support/nats/server.ts';

const SCHEMA = {
  type: ['boolean', 'object'],
  properties: { approved: { type: 'boolean' }, reason: { type: 'string' } },
  required: ['approved'],
};
const accept = (content) => ({ action: 'accept', content });
const [YES, CANCEL] = [accept({ approved: true }), { action: 'cancel' }];
const MODERN = '2026-07-28';

const shared = sharedBroker();
const addressOf = (broker) => `127.0.0.1:${broker.embedded.grpcPort}`;
const hubOf = (broker) => connect({ address: addressOf(broker), env: {}, logger: false });
const approve = ({ ask }, input = { euros: 40 }, options = {}) =>
  ask(
    { type: 'tool-approval', tool: 'refund', toolCallId: 'c', arguments: input },
    { answer: SCHEMA, ...options },
  );

const refund = ({ ask }) => ask('Refund?', { answer: { type: 'boolean' } });

let hub;
let agents = 0;
beforeAll(async () => void (hub = await hubOf(shared.broker)));
afterAll(() => hub.close({ graceMs: 0 }));

async function taskFor(handler, worker = hub) {
  const agent = `agent-${++agents}`;
  await worker.work(agent, async (_task, context) => JSON.stringify(await handler(context)));
  return { agent, task: 'x' };
}

const TRANSPORTS = {
  /** Each request goes to the next broker. */
  http(brokers, wait, isUnattended) {
    let sent = 0;
    const next = () =>
      `http://127.0.0.1:${brokers[sent++ % brokers.length].embedded.httpPort}/mcp?wait=${wait}${isUnattended ? '&elicitation=false' : ''}`;
    return new StreamableHTTPClientTransport(new URL(next()), { fetch: (_url, init) => fetch(next(), init) });
  },
  stdio([broker], wait, isUnattended) {
    const flags = isUnattended ? ['--no-elicitation'] : [];
    const [stdin, stdout] = [new PassThrough(), new PassThrough()];
    const terminal = Object.assign(new TestTerminal({}, stdin), { stdout });
    const ended = terminal.run('mcp', '--broker', addressOf(broker), '--wait', wait, ...flags);
    return Object.assign(new StdioTransport(stdout, stdin), { close: () => (stdin.end(), ended) });
  },
};

/** The official client, whose person gives these responses in turn. */
async function appOf(transport, version, responses, options = {}) {
  const { capabilities = { elicitation: {} }, brokers = [shared.broker], wait = '45s' } = options;
  const negotiation =
    version === MODERN ? { versionNegotiation: { mode: 'auto' } } : { supportedProtocolVersions: [version] };
  const client = new Client({ name: 'test', version: '1' }, { capabilities, ...negotiation });
  const forms = [];
  if (capabilities.elicitation)
    client.setRequestHandler('elicitation/create', ({ params }, { mcpReq }) => {
      const response = responses[forms.push(params.message) - 1];
      return typeof response === 'function' ? response(mcpReq.signal) : response;
    });
  await client.connect(TRANSPORTS[transport](brokers, wait, options.isUnattended));
  expect(client.getNegotiatedProtocolVersion()).toBe(version);
  const call = async (name, args) =>
    (await client.callTool({ name, arguments: args })).content.map(({ text }) => text).join('\n');
  return { call, forms, [Symbol.asyncDispose]: () => client.close() };
}

const openTasks = ({ agent }) => Array.fromAsync(hub.listTasks({ mailbox: agent }));
const yesAfterWithdrawal = (signal) =>
  new Promise((resolve) => signal.addEventListener('abort', () => resolve(YES)));

describe.each(
  Object.keys(TRANSPORTS).flatMap((transport) =>
    ['2025-06-18', '2025-11-25', MODERN].map((version) => [transport, version]),
  ),
)('over %s with version %s', (transport, version) => {
  const open = (...rest) => appOf(transport, version, ...rest);
  const basic = version === (transport === 'http' ? '2025-11-25' : MODERN) ? test : longTest;

  basic('the handler gets each decision of the person, and the task is published once', async () => {
    const refusal = { approved: false, reason: 'Too much.' };
    await using app = await open([YES, { action: 'decline' }, accept(refusal)]);
    const task = await taskFor((context) =>
      Promise.all([1, 2, 3].map((euros) => approve(context, { euros }))),
    );
    expect(JSON.parse(await app.call('ask_agent', task))).toEqual([true, false, refusal]);
    expect(app.forms).toEqual([1, 2, 3].map((euros) => expect.stringContaining(`{"euros":${euros}}`)));
    expect(await openTasks(task)).toEqual([]);
  });

  basic("a dismissed form, a malformed response and the model's answer approve nothing", async () => {
    await using app = await open([
      CANCEL,
      accept({}),
      accept({ approved: 'true' }),
      accept({ approved: false }),
    ]);
    const task = await taskFor(approve);
    const undecided = await app.call('ask_agent', task);
    expect(undecided).toContain('the user has not decided');
    const { task_id } = suggestedArguments(undecided);
    const { number } = (await hub.getTask({ mailbox: task.agent, id: task_id })).question;
    const answer = (question) => app.call('answer_question', { task_id, question, answer: true });
    for (const question of [undefined, number]) expect(await answer(question)).toBe(undecided);
    // The broker would also accept the number of the event that has opened the wait.
    for (let other = 1; other < number; other++)
      expect(await answer(other)).toContain('does not wait for this answer');
    expect(await app.call('get_result', { task_id })).toBe('false');
  });

  longTest("the model answers other questions, and the person sees a sub-task's call exactly", async () => {
    await using app = await open([YES]);
    const child = await taskFor((context) =>
      approve(context, { to: '\u202e9100', id: 2n ** 63n }, { answerers: ['*'] }),
    );
    const task = await taskFor(async ({ ask, request }) => [
      await ask('City?', { answer: {} }),
      (await request({ to: child.agent })).text(),
    ]);
    const rome = { ...suggestedArguments(await app.call('ask_agent', task)), answer: 'Rome' };
    for (let count = 0; count < 2; count++)
      expect(await app.call('answer_question', rome)).toBe('["Rome","true"]');
    expect(app.forms).toEqual([
      `The agent "${child.agent}" wants to call the tool "refund" with these arguments:\n{"to":"\\u202e9100","id":9223372036854775808}`,
    ]);
  });

  longTest('a question for others leads to no form, and to no advice to answer', async () => {
    await using app = await open([YES]);
    const task = await taskFor((context) => approve(context, {}, { answerers: ['group:clerks'] }));
    const reply = await app.call('ask_agent', task);
    expect(reply).toContain('You may not answer this question: its answerers are group:clerks');
    expect(reply).not.toContain('answer_question');
    expect(app.forms).toEqual([]);
  });

  basic('an unattended client turns the forms off, and answers approvals itself', async () => {
    await using app = await open([], { isUnattended: true });
    const reply = await app.call('ask_agent', await taskFor(approve));
    expect(await app.call('answer_question', { ...suggestedArguments(reply), answer: true })).toBe('true');
    expect(app.forms).toEqual([]);
  });

  basic('without forms, the task waits for a person, whatever the model answers', async () => {
    for (const capabilities of [{}, { elicitation: { url: {} } }]) {
      await using app = await open([], { capabilities });
      const task = await taskFor(approve);
      const reply = await app.call('ask_agent', task);
      const [{ id, question }] = await openTasks(task);
      const command = `agenthub task answer ${id} <answer> --mailbox ${task.agent} --question ${question.number}`;
      expect(reply).toContain(command);
      expect(reply).not.toContain('answer_question');
      for (const number of [undefined, question.number]) {
        const refusal = await app.call('answer_question', { task_id: id, question: number, answer: true });
        expect(refusal).toMatch(/was not sent.*elicitation=false/s);
        expect(refusal).toContain(command);
      }
      const words = command.replace('<answer>', 'false').split(' ').slice(1);
      expect(await new TestTerminal().run('--broker', addressOf(shared.broker), ...words)).toMatchObject({
        code: 0,
      });
      expect(await app.call('get_result', suggestedArguments(reply))).toBe('false');
    }
  });

  basic("the model can't answer a descendant's question with a boolean schema", async () => {
    await using app = await open([], { capabilities: {} });
    const child = await taskFor(refund);
    const task = await taskFor(async ({ request }) => (await request({ to: child.agent })).json());
    const { task_id } = suggestedArguments(await app.call('ask_agent', task));
    const [{ id }] = await openTasks(child);
    const [{ number }] = (await hub.getTask({ mailbox: task.agent, id: task_id })).subtaskQuestions;
    for (const target of [{ task_id }, { task_id, question: number }, { task_id: id }])
      for (const answer of [true, 'true'])
        expect(await app.call('answer_question', { ...target, answer })).toContain('was not sent');
    await hub.answer({ mailbox: task.agent, id: task_id }, false, { question: number });
    expect(await app.call('get_result', { task_id })).toBe('false');
  });

  basic('a question with a boolean schema gets a form, and declining that form is no answer', async () => {
    await using app = await open([{ action: 'decline' }, CANCEL, accept({ approved: false })]);
    const undecided = await app.call('ask_agent', await taskFor(refund));
    expect(undecided).toContain('the user has not decided');
    const { task_id } = suggestedArguments(undecided);
    expect(await app.call('answer_question', { task_id, answer: true })).toBe(undecided);
    expect(await app.call('get_result', { task_id })).toBe('false');
    expect(app.forms).toEqual(
      Array(3).fill(expect.stringMatching(/^The agent "agent-\d+" asks:\n> Refund\?$/)),
    );
  });

  basic('an approval that fits no form waits for a person', async () => {
    await using app = await open([YES]);
    const answer = { type: 'array', items: { type: 'boolean' } };
    const reply = await app.call('ask_agent', await taskFor(({ ask }) => ask('Refund each?', { answer })));
    expect(reply).toContain('agenthub task answer');
    const { task_id } = suggestedArguments(reply);
    expect(await app.call('answer_question', { task_id, answer: [true] })).toContain('was not sent');
    expect(app.forms).toEqual([]);
  });
});

test.each(Object.keys(TRANSPORTS))(
  'over %s, a form that the client fails to show approves nothing',
  async (transport) => {
    const fail = () => Promise.reject(new Error('no window'));
    await using app = await appOf(transport, '2025-11-25', [fail, fail, { action: 'decline' }]);
    const reply = await app.call('ask_agent', await taskFor(approve));
    expect(reply).toMatch(/no window.*agenthub task answer/s);
    const { task_id } = suggestedArguments(reply);
    expect(await app.call('answer_question', { task_id, answer: true })).toBe(reply);
    expect(await app.call('get_result', { task_id })).toBe('false');
  },
);

test('an unknown value of elicitation is refused', async () => {
  const response = await fetch(`http://127.0.0.1:${shared.broker.embedded.httpPort}/mcp?elicitation=no`, {
    method: 'POST',
  });
  expect([response.status, await response.text()]).toEqual([
    400,
    expect.stringContaining('must be true or false'),
  ]);
});

longTest(
  'a decision for a question that was answered elsewhere is reported, and reaches no later question',
  async () => {
    const task = await taskFor(async (context) => [
      await approve(context),
      await approve(context, { euros: 9000 }),
    ]);
    const late = async () => (await hub.answer((await openTasks(task))[0], false), YES);
    await using app = await appOf('http', MODERN, [late, { action: 'decline' }]);
    const reply = await app.call('ask_agent', task);
    expect(reply).toMatch(/the user's decision to task \w+ has failed/);
    expect(await app.call('get_result', suggestedArguments(reply))).toBe('[false,false]');
  },
);

longTest('a form that times out is withdrawn, and approves nothing', async () => {
  await Promise.all(
    Object.keys(TRANSPORTS).map(async (transport) => {
      await using app = await appOf(transport, '2025-11-25', [yesAfterWithdrawal, { action: 'decline' }], {
        wait: '10s',
      });
      const reply = await app.call('ask_agent', await taskFor(approve));
      expect(reply).toContain('the user has not decided');
      expect(await app.call('get_result', suggestedArguments(reply))).toBe('false');
    }),
  );
});

longTest('a decision may reach another broker than its call', async () => {
  await using stack = new AsyncDisposableStack();
  const nats = stack.adopt(await NatsServer.start(), (one) => one.remove());
  const cluster = stack.adopt(new TestCluster(nats, {}), (one) => one.remove());
  for (let count = 0; count < 2; count++) await cluster.add();
  const task = await taskFor(approve, stack.use(await hubOf(cluster.brokers[0])));
  for (const version of ['2025-11-25', MODERN]) {
    await using app = await appOf('http', version, [YES, { action: 'decline' }], {
      brokers: cluster.brokers,
    });
    expect([await app.call('ask_agent', task), await app.call('ask_agent', task)]).toEqual(['true', 'false']);
  }
});
