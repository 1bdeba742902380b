/** Runs many bookings at once on the worker of one adapter. */
import type { IncomingMessage, ServerResponse } from 'node:http';
import { join } from 'node:path';
import { json } from 'node:stream/consumers';
import type { Hub, TaskInfo } from '../../../src/client/index.ts';
import { Admin, connect } from '../../../src/client/index.ts';
import { TestBroker } from '../brokers/broker.ts';
import { CliProcess } from '../brokers/serve.ts';
import { startSite } from '../browser/browser.ts';
import { NO_TELEMETRY, pythonOf } from '../frameworks/environments.ts';
import { mockOpenAi } from '../frameworks/mock-openai.ts';
import { until } from '../inbox.ts';
import type { Scenario } from './booking.ts';
import { Booking } from './booking.ts';

/** Gives up on a booking before the test times out, so that the error can name the booking. */
const PATIENCE_MS = 120_000;

/** How a booking has ended. */
export interface Outcome {
  /** The task's state, or `held`. */
  readonly state: string;
  readonly effects: readonly string[];
  /** The answer, the error, or the reason of the hold. */
  readonly text: string;
  readonly warnings: readonly string[];
}

/** The first worker is killed once all bookings wait or have ended. The second worker has the changed output type. */
export async function runBookings(adapter: string, scenarios: readonly Scenario[]): Promise<Outcome[]> {
  const bookings = scenarios.map((scenario, index) => new Booking(`${index}`, scenario));
  const model = mockOpenAi((prompt) => bookings[Number(prompt.user[0])]!.reply(prompt));
  const site = await startSite((request, response) =>
    request.url!.startsWith('/v1') ? model(request, response) : void shop(request, response),
  );
  const broker = new TestBroker({
    session: { graceMs: '100ms' },
    // The failures of some bookings must not delay the others.
    delivery: { backoffInitialMs: 1, maxOutageMs: 0, setAsideAfter: 0 },
  });
  await broker.start();
  const address = `127.0.0.1:${broker.embedded.grpcPort}`;
  const hub = await connect({ address, env: {}, logger: false });
  let worker = startWorker(adapter, address, site.origin, false);

  async function shop(request: IncomingMessage, response: ServerResponse): Promise<void> {
    const { value, key } = (await json(request)) as { value: string; key: string };
    const booking = bookings[Number.parseInt(value)]!;
    response.end(`${await booking.serve(request.url!.slice(1), withoutId(value), key)}`);
  }

  async function advanceAll(isDeployed: boolean): Promise<void> {
    const patience = AbortSignal.timeout(PATIENCE_MS);
    for (const booking of bookings)
      await until(async () => {
        if (worker.running && !patience.aborted) return advance(hub, booking, isDeployed);
        const { state } = await taskOf(hub, booking);
        throw new Error(`${JSON.stringify(booking.scenario)} is ${state}: ${worker.stderr.slice(-3000)}`);
      });
  }

  try {
    for (const booking of bookings) {
      const { id, order, scenario } = booking;
      // A dead letter waits for the deployment, but a second attempt would not.
      const maxAttempts = booking.changesType && scenario.disturbance.includes('failure') ? 1 : 5;
      const task = { to: refOf(booking).mailbox, id, payload: order, maxAttempts };
      await hub.publish({ ...task, requester: 'customer', keepResult: true, retain: true });
    }
    await advanceAll(false);
    await worker.end('SIGKILL');
    worker = startWorker(adapter, address, site.origin, true);
    for (const booking of bookings.filter(({ changesType }) => changesType))
      await hub.call(Admin.method.replayDeadLetters, {
        mailbox: refOf(booking).mailbox,
        taskIds: [booking.id],
      });
    await advanceAll(true);
    return await Promise.all(bookings.map(async (booking) => outcomeOf(booking, await taskOf(hub, booking))));
  } finally {
    await worker.end('SIGKILL');
    await hub.close();
    site.close();
    await broker.remove();
  }
}

/** Wakes a booking that sleeps. Resolves with whether the current worker has nothing more to do for the booking. */
async function advance(hub: Hub, booking: Booking, isDeployed: boolean): Promise<boolean> {
  const { state, hold, waitsFor } = await taskOf(hub, booking);
  if (hold || state === 'succeeded' || state === 'dead') return true;
  if (waitsFor !== 'sleep')
    return !isDeployed && booking.isDisturbed && booking.scenario.disturbance.includes('kill');
  if (!isDeployed && booking.changesType) return true;
  booking.isDisturbed = true;
  await hub.wake(refOf(booking));
  return false;
}

function outcomeOf(
  { effects }: Booking,
  { state, hold, result, deadError, replayWarnings }: TaskInfo,
): Outcome {
  return {
    state: hold ? 'held' : state,
    effects,
    text: state === 'succeeded' ? withoutId(result!.text()) : (hold?.reason ?? deadError),
    warnings: replayWarnings.map(({ kind, message }) => `${kind}: ${message}`),
  };
}

const withoutId = (value: string) => value.replace(/^\d+ /, '');
const refOf = ({ id, scenario }: Booking) => ({ id, mailbox: `type:${scenario.onChange}` });
const taskOf = async (hub: Hub, booking: Booking) =>
  (await hub.getTask({ ...refOf(booking), includeResult: true, includeHistory: true }))!;

function startWorker(adapter: string, address: string, origin: string, isDeployed: boolean): CliProcess {
  const command =
    adapter === 'ai-sdk'
      ? [process.execPath, join(import.meta.dirname, 'typescript/main.ts')]
      : [pythonOf(adapter), '-m', 'agenthub', 'run', `with_${adapter.replace('-', '_')}:app`];
  const env = {
    ...NO_TELEMETRY,
    AGENTHUB_BROKER_ADDR: address,
    OPENAI_BASE_URL: `${origin}/v1`,
    OPENAI_API_KEY: 'unused',
    SHOP_URL: origin,
    IS_DEPLOYED: `${isDeployed}`,
    PYTHONPATH: join(import.meta.dirname, 'python'),
  };
  return new CliProcess([], env, command);
}
