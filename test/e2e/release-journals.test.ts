import { randomUUID } from 'node:crypto';
import { join } from 'node:path';
import { afterAll, beforeAll, describe, expect, test } from '@jest/globals';
import { Driver } from '../conformance/sdk/driver.ts';
import { AGENTS, expectAgentToContinue } from '../release/journals/adapters.ts';
import { answerTo, CONVERSATIONS } from '../release/journals/new-handlers.ts';
import { poll } from '../release/polling.ts';
import type { BrokerProcess } from '../release/sandbox.ts';
import { Sandbox } from '../release/sandbox.ts';
import { CURRENT, REPLAY_1_RELEASE as release } from '../release/versions.ts';

const sandbox = new Sandbox();
let broker: BrokerProcess;

beforeAll(async () => {
  broker = await sandbox.serve(CURRENT.cli, '--session-grace-ms', '100ms');
});

describe.each(AGENTS)(
  `a task of $file passes between the workers of ${release.name} and this checkout`,
  (agent) => {
    test.each([
      // LangGraph's concurrent tools are one step, so the journal does not show when the first of them has finished.
      { kills: [agent.file === 'with_langgraph.py' ? 'plan' : 'policy', 'refunds', 'answer'] },
      { kills: ['decide', 'approval'] },
      { kills: ['approval', 'answer'] },
    ] as const)('at $kills', ({ kills }) => expectAgentToContinue(release, broker, agent, kills));
  },
);

describe.each(['Python', 'Go'])(
  `the %s SDK of ${release.name} answers and reads the task of a new worker:`,
  (sdk) => {
    let driver: Driver;

    beforeAll(async () => {
      const [drivers, binary] = [release.path('test/conformance/sdk'), join(sandbox.dir, 'driver')];
      if (sdk === 'Go')
        await sandbox.runIn(
          release.path('packages/go'),
          'go',
          'build',
          '-o',
          binary,
          `${drivers}/go/main.go`,
        );
      const python = {
        program: release.path('.tools/python/bin/python'),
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
