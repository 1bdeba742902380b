import { connect } from '../../../src/client/index.ts';
import { Child } from '../child.ts';
import type { CompareCalls } from '../compare/load/main.ts';
import type { KeySet } from '../load/batches.ts';
import { ID_DIGITS } from '../load/bytes.ts';
import type { Span } from '../load/meter.ts';
import { standardShape } from '../load/shapes.ts';
import type { Rig } from '../rig.ts';
import { HEAP_OPTION } from '../rig.ts';
import { measured } from '../run.ts';
import { withRedis } from '../streams/redis.ts';
import { sampled } from '../watch.ts';

const MAILBOX = 'chat';
const FLAGS = { 'data-sync': 'always', 'limits-mailbox-depth': '2000000' };
/** The number of the first task of a backlog, above those of all other tasks. */
const FIRST_OF_BACKLOG = 2e10;
const FIRST_OF_RESERVE = 1e10;
/** The share of a backlog that must outlast the run. Otherwise the run has measured the backlog's own tasks. */
const MIN_STILL_QUEUED = 0.95;

/** The result of one run. */
export interface KeysRun {
  readonly perSecond: number;
  /** CPU time of the server per task, in microseconds. */
  readonly cpuUs: number;
  /** The tasks of the backlog that were still queued at the end. */
  readonly waiting: number;
}

/** What distinguishes a run of the broker from one with prepared frames and without keys. */
export interface Variant {
  readonly keys?: KeySet;
  /** Tasks that are queued first, all with one more key of the same kind. */
  readonly backlog?: number;
  /** Tasks with the ordinary keys that are queued first. The closed loop keeps about that many waiting. */
  readonly reserve?: number;
  readonly load?: 'nativeLoad' | 'sdkLoad';
  /** The broker script of another source tree. */
  readonly script?: string;
}

/** Saturates one mailbox of a new broker. */
export function runBroker(rig: Rig, span: Span, variant: Variant): Promise<KeysRun> {
  const { keys, backlog = 0, reserve = 0, load = 'nativeLoad', script } = variant;
  const shape = standardShape([MAILBOX]);
  return rig.broker(
    FLAGS,
    ({ child, port }) =>
      rig.load(async (generator) => {
        const fill = (keySet: KeySet, tasks: number, first: number): Promise<unknown> =>
          generator.call('fillLoad', { ...shape, keys: keySet, port, tasks, first });
        if (keys && backlog > 0)
          await fill({ ...keys, prefix: 'backlog-', count: 1 }, backlog, FIRST_OF_BACKLOG);
        if (keys && reserve > 0) await fill(keys, reserve, FIRST_OF_RESERVE);
        const { run } = await measured(child, () =>
          generator.call(load, { ...shape, ...span, keys, port, outstanding: 128 }),
        );
        const waiting = backlog > 0 ? await stillQueued(port, backlog) : 0;
        if (waiting < MIN_STILL_QUEUED * backlog)
          throw new Error(
            `the backlog has drained during the measurement: ${waiting} of ${backlog} tasks are left`,
          );
        return { perSecond: run.perSecond, cpuUs: run.peerCpuUs, waiting };
      }),
    script,
  );
}

/** Saturates one BullMQ queue on a new Redis. */
export function runBullMq(rig: Rig, span: Span): Promise<KeysRun> {
  return withRedis(rig.folder, async (redis) => {
    const generator = new Child<CompareCalls>('compare/load/main.ts', [HEAP_OPTION]);
    const spec = { client: 'bullmq', port: redis.options.port } as const;
    try {
      const { output, grown } = await sampled(
        async () => ({ cpuUs: redis.usage().cpuUs }),
        () => generator.call('saturate', { ...span, spec, payloadBytes: 100, outstanding: 1000 }),
      );
      const { tasks, ms, from, to } = output;
      return { perSecond: (tasks / ms) * 1000, cpuUs: grown(from, to).cpuUs / tasks, waiting: 0 };
    } finally {
      generator.kill();
    }
  });
}

/** Counts the queued tasks of the backlog by bisection, which works because the tasks of a key start in order. */
async function stillQueued(port: number, backlog: number): Promise<number> {
  await using hub = await connect({ address: `127.0.0.1:${port}` });
  let [low, high] = [0, backlog];
  while (low < high) {
    const middle = Math.floor((low + high) / 2);
    const id = `${FIRST_OF_BACKLOG + middle}`.padStart(ID_DIGITS, '0');
    if ((await hub.getTask({ mailbox: MAILBOX, id }))?.state === 'queued') high = middle;
    else low = middle + 1;
  }
  return backlog - low;
}
