/** Every protocol can answer an approval with a boolean, or with a reason. */
import { randomUUID } from 'node:crypto';
import { describe, expect, test } from '@jest/globals';
import { connect } from '../../../src/client/index.ts';
import { sharedBroker } from '../../support/brokers/broker.ts';
import { TestTerminal } from '../../support/brokers/terminal.ts';
import { HttpClient } from '../../support/clients/http-api.ts';
import { HttpMcpCaller, suggestedArguments } from '../../support/clients/mcp-caller.ts';
import { APPROVAL_SCHEMA } from '../../support/fixtures/approval.ts';
import { Inbox } from '../../support/inbox.ts';

const shared = sharedBroker();
const address = () => `127.0.0.1:${shared.broker.embedded.grpcPort}`;
const http = () => new HttpClient(shared.broker.embedded.httpPort);
const JSON_BODY = { 'content-type': 'application/json' };
const suspended = async (mailbox) =>
  (await http().post(`/v1/mailboxes/${mailbox}/tasks?wait=1h`, 'go')).json.id;

/** Each starts a task, and returns the function that answers its question. */
const FRONT_ENDS = {
  async CLI(mailbox) {
    const command = ['--broker', address(), 'task', 'answer', '--mailbox', mailbox, await suspended(mailbox)];
    return (answer) => new TestTerminal().run(...command, JSON.stringify(answer));
  },
  async HTTP(mailbox) {
    const path = `/v1/mailboxes/${mailbox}/tasks/${await suspended(mailbox)}/input`;
    return async (answer) => (await http().post(path, JSON.stringify(answer), JSON_BODY)).json;
  },
  async MCP(agent) {
    const model = new HttpMcpCaller(shared.broker, '?elicitation=false');
    const call = suggestedArguments(await model.call('ask_agent', { agent, task: 'go' }));
    return (answer) => model.call('answer_question', { ...call, answer }).catch(String);
  },
  async A2A(mailbox) {
    async function send(part, taskId?) {
      const message = { messageId: randomUUID(), role: 'ROLE_USER', taskId, parts: [part] };
      const body = JSON.stringify({ jsonrpc: '2.0', id: 1, method: 'SendMessage', params: { message } });
      return (await http().post(`/a2a/${mailbox}`, body, { ...JSON_BODY, 'a2a-version': '1.0' })).json;
    }
    const { id } = (await send({ text: 'go' })).result.task;
    return (data) => send(typeof data === 'boolean' ? { text: `${data}` } : { data }, id);
  },
};

describe.each(Object.entries(FRONT_ENDS))('%s', (_, begin) => {
  test.each([true, false, { approved: false, reason: 'Too much' }])(
    'refuses a reason without a decision, and passes %j',
    async (value) => {
      await using hub = await connect({ address: address(), env: {}, logger: false });
      const [mailbox, answers] = [randomUUID(), new Inbox()];
      await hub.work(
        mailbox,
        async (_task, { ask }) => answers.push([await ask('Refund?', { answer: APPROVAL_SCHEMA })]),
        { description: 'Refunds.' },
      );
      const answer = await begin(mailbox);
      expect(JSON.stringify(await answer({ reason: 'Hm' }))).toContain('must have the property');
      await answer(value);
      expect(await answers.next()).toEqual([value]);
    },
  );
});
