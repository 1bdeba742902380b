import { join } from 'node:path';
import { CURRENT } from '../../release/versions.ts';
import { freePort } from '../../support/network/ports.ts';
import { Daemon } from '../compare/daemon.ts';
import type { UnaryCall } from '../load/bus.ts';
import { busLoad, CALLERS, CONNECTIONS } from '../load/bus.ts';
import type { Part } from '../part.ts';
import { cpuOf, peakMibOf } from '../processes.ts';
import { durations } from '../report.ts';
import type { Rig } from '../rig.ts';
import { alternate, tableOf } from '../rounds.ts';
import { measured } from '../run.ts';
import { withVersion } from '../versions.ts';

const BARE = 'bare grpc-js';

/** Compares the unary publishes of the Go AgentHub's protocols with a server that has only grpc-js. */
export async function unary(rig: Rig): Promise<Part> {
  const span = rig.quick ? { warmMs: 500, measureMs: 1000 } : { warmMs: 5000, measureMs: 10_000 };
  const measure = async ({ pid, options }: Daemon, call: UnaryCall) => {
    const startMib = peakMibOf(pid);
    const run = await measured(
      () => cpuOf(pid),
      () => busLoad(options.port, span, call),
    );
    return { ...run, startMib, peakMib: peakMibOf(pid) };
  };
  const ours = (call: UnaryCall) => () =>
    withVersion(rig, CURRENT, {}, (_, { daemon }) => measure(daemon, call));
  const runs = await alternate(rig, {
    '`PublishTask`': ours('PublishTask'),
    [BARE]: () => withBareServer(rig, (daemon) => measure(daemon, 'PublishTask')),
    '`PublishMessage`': ours('PublishMessage'),
  });
  const compared = Object.entries(runs).map(
    ([name, own]) => [name, own.map((run, round) => ({ ...run, bare: runs[BARE]![round]! }))] as const,
  );
  return {
    text: `
**Unary publishes.** Programs without an SDK make one gRPC call per task. Here ${CALLERS} callers in Go share ${CONNECTIONS} connections. They call
\`eventbus.EventBus/PublishTask\`, or \`agenthub.AgentHub/PublishMessage\` without a task id, and a subscriber must receive everything. ${durations(span)}
_Bare grpc-js_ forwards the bytes of each \`PublishTask\` to the subscriber. It decodes, checks and stores nothing. Ratios compare runs of the same round.

About half of the broker's CPU time goes to Node's HTTP/2 and grpc-js. The rest is spread over authentication, limits, validation, the log, delivery
and the history. Most of the broker's memory is in use before the first call. The remainder is mostly closed HTTP/2 streams, which Node keeps until a full garbage
collection, so a longer run has a higher peak.`,
    tables: [
      tableOf('Unary publishes', Object.fromEntries(compared), {
        'calls/s': ({ perSecond }) => perSecond,
        '× bare': ({ perSecond, bare }) => perSecond / bare.perSecond,
        'server CPU, µs/call': ({ serversUs }) => serversUs,
        'RSS at the start, MiB': ({ startMib }) => startMib,
        'peak RSS, MiB': ({ peakMib }) => peakMib,
        'peak RSS, × bare': ({ peakMib, bare }) => peakMib / bare.peakMib,
      }),
    ],
    raw: runs,
  };
}

async function withBareServer<T>({ folder }: Rig, use: (daemon: Daemon) => Promise<T>): Promise<T> {
  const port = await freePort();
  const args = [join(import.meta.dirname, 'bare-grpc/main.ts'), String(port)];
  const daemon = new Daemon({ name: BARE, command: process.execPath, args, port, dir: folder });
  try {
    await daemon.start();
    return await use(daemon);
  } finally {
    await daemon.kill();
  }
}
