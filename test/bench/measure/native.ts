import { median, short, spread } from '../figures.ts';
import { deliveryFrame } from '../load/bytes.ts';
import type { BatchLoad } from '../load/batches.ts';
import type { Report } from '../report.ts';
import { timing } from '../report.ts';
import type { Rig } from '../rig.ts';
import type { Run } from '../run.ts';
import { measured } from '../run.ts';

const TASK_BYTES = 150;
const BATCH = 100;
const OUTSTANDING = 128;
const MAILBOXES = Array.from({ length: 16 }, (_, index) => `planner-${index}`);

type Contender = (rig: Rig, span: { warmMs: number; measureMs: number }) => Promise<Run>;

const CONTENDERS: Readonly<Record<string, Contender>> = {
  'broker, file log with fsync': broker({ 'data-sync': 'always' }, 'nativeLoad', {}),
  'bare grpc-js': bare,
  'broker, memory log': broker({ 'data-log': 'memory' }, 'nativeLoad', {}),
  'broker, file log, one mailbox': broker({ 'data-sync': 'always' }, 'nativeLoad', {
    mailboxes: ['planner'],
  }),
  'broker, file log, with results': broker({ 'data-sync': 'always' }, 'nativeLoad', { results: true }),
  'broker, file log, through the SDK': broker({ 'data-sync': 'always' }, 'sdkLoad', {}),
};

const TEXT = `
One session publishes batches of ${BATCH} tasks of ${TASK_BYTES} bytes (the whole serialized task), and another completes every task that
it receives. A task counts when its completion is acknowledged. By then the task, its lease and its completion are in the log
and, with the file log, synced to disk. At most ${OUTSTANDING} batches are in flight, round-robin over ${MAILBOXES.length} mailboxes. The broker and
the load generator are one process each. The load generator sends prepared frames. The last row uses the SDK instead
(\`publishBatch\`, \`workBatch\`), which generates ids, and encodes and validates every task.

**Bare grpc-js** is the same load generator against a server with one bidirectional method that neither decodes nor stores
anything. It receives the same publish frames, sends the worker a prepared frame of the size of ${BATCH} deliveries for each,
and receives a frame of the size of ${BATCH} settlements. It acknowledges every frame with a few bytes, and has the same HTTP/2
flow-control windows as the broker.
`;

/** Measures the throughput of sessions, relative to moving the same bytes through grpc-js. */
export async function native(rig: Rig): Promise<Report> {
  const span = rig.quick ? { warmMs: 500, measureMs: 1000 } : { warmMs: 2500, measureMs: 2000 };
  const turns = rig.quick ? 1 : 3;
  const runs = new Map<string, Run[]>();
  for (let turn = 1; turn <= turns; turn++) {
    for (const [name, contender] of Object.entries(CONTENDERS)) {
      rig.showProgress(`turn ${turn} of ${turns}: ${name}`);
      runs.set(name, [...(runs.get(name) ?? []), await contender(rig, span)]);
    }
  }
  const of = (name: string): Run[] => runs.get(name) ?? [];
  const bareSpeed = median(of('bare grpc-js').map(({ perSecond }) => perSecond));
  const fileRuns = of('broker, file log with fsync');
  const file = median(fileRuns.map(({ perSecond }) => perSecond));
  const ratio = median(
    fileRuns.map(({ perSecond }, turn) => perSecond / of('bare grpc-js')[turn]!.perSecond),
  );
  return {
    text: TEXT + timing(turns, span),
    results: [
      {
        name: 'Session throughput, file log with fsync',
        value: `${short(file)} tasks/s, ${ratio.toFixed(2)} × bare grpc-js`,
      },
    ],
    tables: [
      {
        title: 'Tasks per second',
        columns: ['', 'tasks/s', 'range', '× bare', 'server CPU, µs/task', 'client CPU, µs/task'],
        rows: [...runs].map(([name, all]) => {
          const speeds = all.map(({ perSecond }) => perSecond);
          return [
            name,
            short(median(speeds)),
            spread(speeds),
            (median(speeds) / bareSpeed).toFixed(2),
            short(median(all.map(({ peerCpuUs }) => peerCpuUs))),
            short(median(all.map(({ loadCpuUs }) => loadCpuUs))),
          ];
        }),
      },
    ],
    charts: [
      {
        title: 'Tasks per second, by turn',
        x: 'turn',
        y: 'tasks/s',
        series: [...runs].map(([name, all]) => ({
          name,
          points: all.map(({ perSecond }, turn): [number, number] => [turn + 1, perSecond]),
        })),
      },
    ],
    raw: Object.fromEntries(runs),
  };
}

function broker(
  flags: Readonly<Record<string, string>>,
  kind: 'nativeLoad' | 'sdkLoad',
  changes: Partial<BatchLoad>,
): Contender {
  return (rig, span) =>
    rig.broker(flags, ({ child, port }) =>
      rig.load(async (load) => {
        const { run } = await measured(child, () => load.call(kind, { ...loadOf(port, span), ...changes }));
        return run;
      }),
    );
}

function bare(rig: Rig, span: { warmMs: number; measureMs: number }): Promise<Run> {
  return rig.bare((peer) =>
    rig.load(async (load) => {
      const shape = { tasks: BATCH, taskBytes: TASK_BYTES, mailboxes: MAILBOXES.slice(0, 1), requester: '' };
      const port = await peer.call('start', { delivery: deliveryFrame(shape), ack: Buffer.alloc(8) });
      return (await measured(peer, () => load.call('bareLoad', loadOf(port, span)))).run;
    }),
  );
}

function loadOf(port: number, span: { warmMs: number; measureMs: number }): BatchLoad {
  return {
    ...span,
    port,
    batch: BATCH,
    taskBytes: TASK_BYTES,
    outstanding: OUTSTANDING,
    mailboxes: MAILBOXES,
    spread: 'batch',
    results: false,
  };
}
