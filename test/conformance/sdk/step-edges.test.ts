/** The edge cases of steps, in which all SDKs must agree. */
import { fromBinary, toBinary } from '@bufbuild/protobuf';
import { afterAll, beforeAll, beforeEach, describe, expect, jest, test } from '@jest/globals';
import { EventBatch } from '../../../src/broker/owner/streams/event-batch.ts';
import { Broker } from '../../../src/wire/gen/agenthub/v1/broker_pb.ts';
import { StepSchema, StreamEventSchema } from '../../../src/wire/gen/agenthub/v1/stream_pb.ts';
import { TestBroker } from '../../support/brokers/broker.ts';
import type { Agent } from './driver.ts';
import { Driver, DRIVERS } from './driver.ts';
import type { Step } from './protocol.ts';

/** The first run compiles the Go SDK, or installs the Python SDK. */
const PREPARE_MS = 600_000;
const ERROR_BYTES = 8192;

const step = (name: string, ...steps: Step[]): Step => ({ do: 'step', name, steps });
const output = (text: string): Step => ({ do: 'output', chunks: [{ text }] });
const inEndedStep = (...steps: Step[]): Step => ({ do: 'inEndedStep', steps });
const sleep: Step = { do: 'sleep', ms: 1 };
const returnNotes: Step = { do: 'returnNotes' };

const broker = new TestBroker({ delivery: { backoffInitialMs: '1ms' } });
let scenarios = 0;

/** Changes the steps that the broker stores. A worker can't cause this damage, because the broker checks its writes. */
function damageSteps(change: object): Disposable {
  const batch = EventBatch.prototype as unknown as {
    copy: (kind: number, bytes: Uint8Array, ...range: number[]) => void;
  };
  const { copy } = batch;
  return jest.spyOn(batch, 'copy').mockImplementation(function (this: unknown, kind, bytes, ...range) {
    const isStep = kind === StreamEventSchema.field.step.number;
    const stored = isStep ? toBinary(StepSchema, { ...fromBinary(StepSchema, bytes), ...change }) : bytes;
    copy.call(this, kind, stored, ...range);
  });
}

beforeAll(() => broker.start());
afterAll(() => broker.remove());

describe.each(Object.entries(DRIVERS))('the %s SDK', (_sdk, prepare) => {
  let driver: Driver;
  let agent: Agent;
  let task: { readonly mailbox: string; readonly id: string };

  beforeAll(async () => {
    driver = new Driver(await prepare(broker.dir));
  }, PREPARE_MS);

  beforeEach(async () => {
    task = { mailbox: `mailbox-${++scenarios}`, id: 'task' };
    agent = await driver.connect(`worker-${scenarios}`, { address: `127.0.0.1:${broker.embedded.grpcPort}` });
    await agent.work({ mailbox: task.mailbox, concurrency: 2 });
  });

  afterAll(() => driver.kill());

  test('the output of an ended step belongs to the nearest scope that still runs', async () => {
    const steps = [step('outer', inEndedStep(output('a'))), inEndedStep(output('b'))];
    const { events, text } = await agent.stream({ task: { ...task, steps } });
    const outer = (await agent.steps(task)).find(({ name }) => name === 'outer')!;
    expect(text).toBe('ab');
    expect(events.filter((event) => event.kind === 'output').map((chunk) => chunk.step)).toEqual([
      outer.id,
      undefined,
    ]);
  });

  test('a step or a wait inside an ended step is refused', async () => {
    const steps = [inEndedStep(step('late')), inEndedStep(sleep), returnNotes];
    expect((await agent.request({ task: { ...task, steps } })).value).toEqual([
      'precondition',
      'precondition',
    ]);
    expect((await agent.steps(task)).map(({ name }) => name)).toEqual(['ended', 'ended']);
  });

  test.each([
    ['lacks chunks of a step', { chunkCount: 2 }],
    ['has an unknown state of a step', { state: 9 }],
  ])('a journal that %s fails its task without a retry', async (_what, change) => {
    using _damage = damageSteps(change);
    const steps = [step('pay', { do: 'emit', text: task.mailbox }, output('a')), sleep];
    expect(await agent.request({ task: { ...task, steps } })).toMatchObject({
      outcome: 'failed',
      attempts: 1,
      error: expect.stringContaining('journal'),
    });
    expect(driver.events.filter((event) => event === task.mailbox)).toHaveLength(1);
  });

  test('the texts of an error are cut to 8 KiB, also in the first run', async () => {
    const fail: Step = { do: 'throw', error: { kind: 'quota', message: 'é'.repeat(ERROR_BYTES) } };
    const steps: Step[] = [{ do: 'try', steps: [step('long', fail)] }, returnNotes];
    const { value } = await agent.request({ task: { ...task, steps } });
    const { events } = await broker.call(Broker.method.readJournal, {
      mailbox: task.mailbox,
      taskId: task.id,
    });
    const { type, message } = events.flatMap(({ event }) =>
      event.case === 'step' ? [event.value.error!] : [],
    )[0]!;
    expect(message).toBe('é'.repeat(Math.floor((ERROR_BYTES - type.length) / 2)));
    expect(value).toEqual([{ step: 'long', message }]);
  });
});
