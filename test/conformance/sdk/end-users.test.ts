/** Which text of a handler's error reaches an end user, from each SDK. */
import { afterAll, beforeAll, describe, expect, test } from '@jest/globals';
import { brokers, TestBroker } from '../../support/brokers/broker.ts';
import { backUpToPipe, restoreFromPipe } from '../../support/clients/backup.ts';
import { HttpClient } from '../../support/clients/http-api.ts';
import { until } from '../../support/inbox.ts';
import type { Agent } from './driver.ts';
import { Driver, DRIVERS } from './driver.ts';
import type { ErrorSpec, Step } from './protocol.ts';

/** The first run compiles the Go SDK, or installs the Python SDK. */
const PREPARE_MS = 600_000;
const FIXED = 'the task has failed';

const leak: ErrorSpec = { kind: 'quota', message: 'https://bank.example/?key=hunter2' };
const soldOut: ErrorSpec = { kind: 'permanent', message: 'sold out', cause: leak };
const throws = (error: ErrorSpec): Step => ({ do: 'throw', error });
const step = (name: string, ...steps: Step[]): Step & { do: 'step' } => ({ do: 'step', name, steps });

const broker = new TestBroker({ delivery: { backoffInitialMs: '1ms', backoffMaxMs: '2ms' } });
const others = brokers();
const addressOf = ({ embedded }: TestBroker): string => `127.0.0.1:${embedded.grpcPort}`;
let tasks = 0;

beforeAll(() => broker.start());
afterAll(() => broker.remove());

/** What the holder of a task token gets from every route that reads the task. */
async function readAsEndUser(mailbox: string, id: string, at = broker) {
  const http = new HttpClient(at.embedded.httpPort);
  const path = `/v1/mailboxes/${mailbox}/tasks/${id}`;
  const { token } = JSON.parse((await http.post(`${path}/tokens`)).text);
  const routes = ['', '/events', '/steps'];
  const texts = await Promise.all(
    routes.map(async (route) => (await http.get(`${path}${route}?token=${token}`)).text),
  );
  return { error: JSON.parse(texts[0]!).error, all: texts.join('\n'), backEnd: (await http.get(path)).text };
}

describe.each(Object.keys(DRIVERS))('the %s SDK', (sdk) => {
  const mailbox = `shop-${sdk}`;
  let driver: Driver;
  let agent: Agent;

  beforeAll(async () => {
    driver = new Driver(await DRIVERS[sdk]!(broker.dir));
    agent = await driver.connect(mailbox, { address: addressOf(broker) });
    await agent.work({ mailbox, concurrency: 2 });
  }, PREPARE_MS);
  afterAll(() => driver.kill());

  async function fail(steps: Step[], afterPublish = async (_id: string) => {}): Promise<string> {
    const id = `task-${tasks++}`;
    await agent.publish({ task: { mailbox, id, steps, retain: true, maxAttempts: 2 } });
    await afterPublish(id);
    await until(async () => (await agent.getTask({ mailbox, id }))?.state === 'dead');
    return id;
  }

  test.each<[string, Step[], string]>([
    ['an exception in every attempt', [throws(leak)], FIXED],
    ['a permanent error with a cause', [throws(soldOut)], 'sold out'],
    ['an exception around a permanent error', [throws({ ...leak, cause: soldOut })], 'sold out'],
    ['a group', [throws({ kind: 'group', message: 'both', members: [leak, soldOut] })], 'sold out'],
    ['a permanent error in a nested step', [step('a', step('b', throws(soldOut)))], 'sold out'],
    ['a step whose tries are used up', [{ ...step('a', throws(leak)), outageMs: 0 }], FIXED],
    [
      'a sub-task that fails permanently',
      [{ do: 'request', tasks: [{ mailbox, steps: [throws(soldOut)] }] }],
      FIXED,
    ],
  ])('%s', async (_what, steps, expected) => {
    const { error, all, backEnd } = await readAsEndUser(mailbox, await fail(steps));
    expect(error).toBe(expected);
    expect(all).not.toMatch(/hunter2|"stack"/);
    expect(backEnd).toContain('hunter2');
  });

  test('the text is the same if an earlier run has failed in the step', async () => {
    const [steps, undo] = [[step('a', throws(soldOut))], [{ do: 'ask', text: 'Go on?' } as const]];
    const program: Step =
      sdk === 'Go' ? { do: 'parallel', branches: [steps, undo] } : { do: 'compensate', steps, undo };
    const id = await fail([program], async (id) => {
      await until(async () => (await agent.getTask({ mailbox, id }))?.state === 'suspended');
      await agent.answer({ mailbox, id, content: { text: 'yes' } });
    });
    expect((await readAsEndUser(mailbox, id)).error).toBe('sold out');
  });

  test('a dead letter keeps the text in a backup', async () => {
    const id = await fail([throws(soldOut)]);
    const restored = await others.start({});
    const { bytes } = await backUpToPipe(['--broker', addressOf(broker)]);
    expect(await restoreFromPipe(bytes, ['--broker', addressOf(restored)])).toMatchObject({ code: 0 });
    expect((await readAsEndUser(mailbox, id, restored)).error).toBe('sold out');
  });
});
