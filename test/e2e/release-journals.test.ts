import { randomUUID } from 'node:crypto';
import { join } from 'node:path';
import { afterAll, beforeAll, describe, expect, test } from '@jest/globals';
import { Driver } from '../conformance/sdk/driver.ts';
import { expectAgentToContinue } from '../release/journals/adapters.ts';
import { expectChatToContinue } from '../release/journals/agent-chats.ts';
import { AGENTS, STATEFUL_AGENTS, UI_STREAM_AGENT } from '../release/journals/agent-site.ts';
import { CHAT_LANGUAGES, Chats } from '../release/journals/chats.ts';
import { answerTo, CONVERSATIONS } from '../release/journals/new-handlers.ts';
import { poll } from '../release/polling.ts';
import type { BrokerProcess } from '../release/sandbox.ts';
import { Sandbox } from '../release/sandbox.ts';
import { CURRENT, LAST_RELEASE, REPLAY_1_RELEASE } from '../release/versions.ts';

/** LangGraph's concurrent tools are one step, so the journal does not show when the first of them has finished. */
const firstKillOf = ({ name }) => (name === 'LangGraph' ? 'plan' : 'policy');

const sandbox = new Sandbox();
let broker: BrokerProcess;

beforeAll(async () => {
  // From release 0.5.0 on, only clerks may approve the refund of the examples.
  broker = await sandbox.serve(CURRENT.cli, '--session-grace-ms', '100ms', '--auth-local-groups', 'clerks');
});

// test/release/journals.test.ts stops such a task only in its refund.
describe.each(AGENTS)(`a task of $file that ${REPLAY_1_RELEASE.name} has begun continues`, (agent) => {
  test.each([firstKillOf(agent), 'approval', 'answer'] as const)('at %s', (kill) =>
    expectAgentToContinue(REPLAY_1_RELEASE, broker, agent, [kill]),
  );
});

describe(`between the workers of ${LAST_RELEASE.name} and this checkout passes`, () => {
  test.each(AGENTS)('a task of the example for $name', (agent) =>
    expectAgentToContinue(LAST_RELEASE, broker, agent, [firstKillOf(agent), 'decide', 'refunds']),
  );

  test.each(STATEFUL_AGENTS)('a task with declared state in $name', (agent) =>
    expectAgentToContinue(LAST_RELEASE, broker, agent, ['approval', 'refunds', 'answer']),
  );

  describe.each([...STATEFUL_AGENTS, UI_STREAM_AGENT])('a turn with the parts of $name', (agent) => {
    test.each(['approval', 'refunds'] as const)('at %s', (kill) =>
      expectChatToContinue(LAST_RELEASE, broker, agent, kill),
    );
  });

  test.each(CHAT_LANGUAGES)('a chat with parts in %s, whose broker is killed', async (language) => {
    await using own = new Sandbox();
    const chats = new Chats(LAST_RELEASE, 'chats');
    const killed = await own.serve(LAST_RELEASE.cli);
    await chats.begin(own, killed, language);
    await killed.stop('SIGKILL');
    await chats.expectToContinue(await own.serve(CURRENT.cli, '--session-grace-ms', '100ms'), language);
  });
});

describe.each(['Python', 'Go'])(
  `the %s SDK of ${LAST_RELEASE.name} answers and reads the task of a new worker:`,
  (sdk) => {
    let driver: Driver;

    beforeAll(async () => {
      const [drivers, binary] = [LAST_RELEASE.path('test/conformance/sdk'), join(sandbox.dir, 'driver')];
      if (sdk === 'Go')
        await sandbox.runIn(
          LAST_RELEASE.path('packages/go'),
          'go',
          'build',
          '-o',
          binary,
          `${drivers}/go/main.go`,
        );
      const python = {
        program: LAST_RELEASE.path('.tools/python/bin/python'),
        args: [`${drivers}/python/main.py`],
      };
      driver = new Driver(sdk === 'Go' ? { program: binary, args: [] } : python);
    });

    afterAll(() => driver.kill());

    test.each(CONVERSATIONS)('$name', async ({ handler, questions, text, result }) => {
      const task = { mailbox: randomUUID(), id: 'chat' };
      await using worker = await CURRENT.connect(broker.grpc, 'worker');
      await worker.work(task.mailbox, (_, context) => handler(context));
      const requester = await driver.connect(`requester-${task.mailbox}`, { address: broker.grpc });
      const answers = Object.fromEntries(
        questions.map((question) => [question, { text: answerTo(question) }]),
      );
      const ended = await Promise.all([
        requester.request({ task: { ...task, retain: true }, answers }),
        poll(async () => (await worker.getTask(task)) !== undefined).then(() => requester.events(task)),
      ]);
      expect(ended).toMatchObject([{ outcome: 'succeeded', value: result }, { text }]);
    });
  },
);
