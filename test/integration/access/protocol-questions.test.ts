/** Under a policy, who answers the questions that reach a model over MCP, or the client of an A2A server. */
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, beforeAll, describe, expect, test } from '@jest/globals';
import { connect } from '../../../src/client/index.ts';
import { booking, next, ServedMailbox } from '../../support/a2a/sidecar.ts';
import { TestBroker } from '../../support/brokers/broker.ts';
import { HttpMcpCaller, StdioMcpCaller, suggestedArguments } from '../../support/clients/mcp-caller.ts';
import { replacedFile } from '../../support/replaced-file.ts';

const POLICY = `
rules:
  - { who: ['token:customer'], be: [customer], publish: ['type:*'] }
  - { who: ['token:staff'], work: ['type:*'], manage: ['type:*'] }
`;
const [CUSTOMER, STAFF] = ['c'.repeat(32), 's'.repeat(32)];
const dir = mkdtempSync(join(tmpdir(), 'agenthub-questions-'));
const tokensFile = replacedFile(dir, 'tokens', `${CUSTOMER} customer\n${STAFF} staff\n`);
const broker = new TestBroker({ auth: { tokensFile, policyFile: replacedFile(dir, 'policy', POLICY) } });
const address = () => `127.0.0.1:${broker.embedded.grpcPort}`;
const hubOf = (token, agent?) => connect({ address: address(), token, agent, env: {}, logger: false });

beforeAll(() => broker.start());
afterAll(async () => {
  await broker.remove();
  rmSync(dir, { recursive: true, force: true });
});

describe.each([
  [
    'agenthub mcp',
    new StdioMcpCaller(broker, '--token', CUSTOMER, '--agent', 'customer', '--no-elicitation'),
  ],
  ['/mcp', new HttpMcpCaller(broker, '?elicitation=false', CUSTOMER)],
])('an unattended model that is only the requester, over %s,', (_name, model) => {
  afterAll(() => model[Symbol.asyncDispose]());

  test.each([[undefined], [['*']]])(
    'is told who can answer a question with the answerers %j',
    async (answerers) => {
      await using staff = await hubOf(STAFF);
      await staff.work('type:shop', (_task, { ask }) => ask('Day?', { answer: {}, answerers }));
      const reply = await model.call('ask_agent', { agent: 'type:shop', task: 'go' });
      expect(reply).toMatch(/You may not answer.*manage on type:shop/);
      expect(reply).not.toContain('answer_question');
      const { task_id } = suggestedArguments(reply);
      await expect(model.call('answer_question', { task_id, answer: 'Monday' })).rejects.toThrow('manage');
      await staff.answer({ mailbox: 'type:shop', id: task_id }, 'Friday');
      expect(await model.call('get_result', { task_id })).toBe('Friday');
    },
  );

  test('answers a question for the requester', async () => {
    await using staff = await hubOf(STAFF);
    await staff.work('type:shop', (_task, { ask }) => ask('Day?', { answer: {}, answerers: ['requester'] }));
    const reply = await model.call('ask_agent', { agent: 'type:shop', task: 'go' });
    expect(await model.call('answer_question', { ...suggestedArguments(reply), answer: 'Monday' })).toBe(
      'Monday',
    );
  });
});

test.each([
  ['the requester', CUSTOMER],
  ['a manager', STAFF],
])('%s answers the question of an A2A server', async (_who, token) => {
  await using customer = await hubOf(CUSTOMER, 'customer');
  await using answerer = await hubOf(token);
  await using mailbox = await new ServedMailbox(address(), customer, booking).start('--token', STAFF);
  const stream = mailbox.send('book', { id: 'trip' });
  await next(stream, 'question');
  await answerer.answer({ mailbox: mailbox.name, id: 'trip' }, 'Monday');
  (await mailbox.turn(1)).proceed();
  expect((await next(stream, 'end')).result.text()).toBe('Rome, Monday');
});
