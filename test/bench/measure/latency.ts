import { setTimeout as sleep } from 'node:timers/promises';
import { median, ranged, short } from '../figures.ts';
import { halfLoadOf } from '../half-load.ts';
import type { Span } from '../load/meter.ts';
import { openLoad } from '../load/open.ts';
import type { Probed } from '../load/probe.ts';
import { PROBE_BYTES, PROBE_EVERY_MS } from '../load/probe.ts';
import { agents } from '../load/shapes.ts';
import { onReplicas, withNats } from '../nats.ts';
import { withProbe } from '../probing.ts';
import type { Report } from '../report.ts';
import type { Rig } from '../rig.ts';
import { alternateRows, roundsNote, tableOf } from '../rounds.ts';

/** With a longer median delay, the broker has not reached the rate that was offered. */
const MAX_LOAD_DELAY_MS = 500;

/** The latencies in one situation, and what else the broker did meanwhile. */
interface Run extends Probed {
  readonly otherPerSecond?: number;
  readonly lastCopyMs?: number;
}

type Rows = Readonly<Record<string, Run>>;

const method = (rig: Rig, { measureMs }: Span, recipients: number): string => `
${roundsNote(rig)}

A requester and a worker use the TypeScript SDK, in one process. The requester sends a request of ${PROBE_BYTES} bytes every
${PROBE_EVERY_MS} ms, also while earlier ones wait, and the worker answers at once. Each row covers ${measureMs / 1000} s after a warm-up. That is too short for rare
pauses, such as a NATS election.

- **Routing** is the time from the call of \`request\` until the handler starts. The broker stores the task before it delivers it.
- **End to end** is the time until the requester has the result, which is stored too.
- **File log**: the broker has its default settings. It flushes every commit, so the disk's flush time is part of every figure.
- **JetStream**: one NATS server, which flushes every commit. The history's indexer does not run. More replicas add a network round trip to each commit.
- **One at a time**: instead of the fixed interval, each request follows the result of the last, so the processes hardly sleep.
- **Idle**: the broker has no other tasks.
- **Half load**: a closed loop first saturates the broker with batches of 100 small tasks. Other clients then publish and complete such
  batches at half that rate, on a fixed schedule.
- **Broadcast**: another process hosts ${short(recipients)} agents in 100 sessions, and publishes broadcasts to them without a pause. Each agent completes its copy at once.
`;

/** Measures the routing and end-to-end latency of requests: idle, at half load, and during broadcasts. */
export async function latency(rig: Rig): Promise<Report> {
  const span = rig.quick ? { warmMs: 500, measureMs: 1000 } : { warmMs: 1500, measureMs: 2000 };
  const recipients = rig.quick ? 10_000 : 100_000;
  const runs = await alternateRows(rig, {
    'file log': () => rig.broker({}, ({ port }) => underLoad(rig, 'file log', port, span)),
    JetStream: () =>
      withNats((nats) =>
        rig.broker(onReplicas([nats]), ({ port }) => underLoad(rig, 'JetStream', port, span)),
      ),
    broadcast: () => rig.broker({}, ({ port }) => duringBroadcasts(rig, port, span, recipients)),
  });
  const lastCopyMs = Object.values(runs).flatMap((own) => own.flatMap((run) => run.lastCopyMs ?? []));
  return {
    text: method(rig, span, recipients),
    results: [],
    tables: [
      tableOf('Latency of a request, in ms', runs, {
        'routing, p50': ({ routing }) => routing.p50,
        'routing, p99': ({ routing }) => routing.p99,
        'end to end, p50': ({ endToEnd }) => endToEnd.p50,
        'end to end, p99': ({ endToEnd }) => endToEnd.p99,
        'offered tasks/s': ({ otherPerSecond }) => otherPerSecond,
      }),
      {
        title: 'Broadcast',
        columns: ['', 'time until the last copy, ms'],
        rows: [[`to ${short(recipients)} agents`, ranged(lastCopyMs)]],
      },
    ],
    charts: [],
    raw: runs,
  };
}

function underLoad(rig: Rig, log: string, port: number, span: Span): Promise<Rows> {
  return withProbe(rig, port, async (probe) => {
    const single = await probe.oneAtATime(span.measureMs);
    const idle = await probe.during(span.measureMs, () => sleep(span.measureMs));
    const load = await halfLoadOf(rig, port, span);
    const busy = await probe.during(span.measureMs, async () => {
      const { p50 } = await openLoad(load);
      if (p50 > MAX_LOAD_DELAY_MS)
        throw new Error(`the broker (${log}) fell ${short(p50)} ms behind its load`);
    });
    return {
      [`${log}, one at a time`]: single,
      [`${log}, idle`]: idle,
      [`${log}, half load`]: { ...busy, otherPerSecond: load.tasksPerSecond },
    };
  });
}

function duringBroadcasts(rig: Rig, port: number, span: Span, recipients: number): Promise<Rows> {
  return rig.load(async (load) => {
    await load.call('attachRecipients', { port, sessions: 100, mailboxes: agents(recipients) });
    return withProbe(rig, port, async (probe) => {
      const probing = probe.during(span.measureMs, () => sleep(span.warmMs + span.measureMs));
      const [times, probed] = await Promise.all([
        load.call('startBroadcasts', undefined),
        probing.finally(() => load.call('stopBroadcasts', undefined)),
      ]);
      return { 'file log, broadcast': { ...probed, lastCopyMs: median(times) } };
    });
  });
}
