import { mkdtempSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import type { LedgerTotals } from '../../../src/cli/bench/ledger.ts';
import type { Bars } from '../charts.ts';
import { Child } from '../child.ts';
import type { Daemon } from '../compare/daemon.ts';
import type { Start, Running } from '../compare/servers.ts';
import { agentHub, bare, jetStream, rabbitMq, redis } from '../compare/servers.ts';
import type { CompareCalls, Delay } from '../compare/load/main.ts';
import { natsVersions, peerVersions } from '../compare/versions.ts';
import { short } from '../figures.ts';
import type { Report, Result, Table } from '../report.ts';
import { HEAP_OPTION, type Rig } from '../rig.ts';

const PAYLOAD_BYTES = 256;
const OUTSTANDING = 4000;
const BATCH = 100;
/** A rate in tasks per second that every system sustains, for comparing latency. */
const COMMON_RATE = 1000;
/** Long enough to include what replicated logs do periodically, such as truncation and Raft snapshots. */
const REPLICATED_CALM_MS = 15_000;
/** The time limit of one phase of a run. */
const PHASE_TIMEOUT_MS = 60_000;

/** A system, configured for the guarantee of a durability level. */
interface Contender {
  readonly name: string;
  readonly start: Start;
  readonly ours?: boolean;
}

/** A durability level, and the systems that give its guarantee. */
interface Level {
  readonly name: string;
  readonly promise: string;
  readonly contenders: readonly Contender[];
  /** Whether nothing may be lost when a server is killed. */
  readonly survives: boolean;
  /** How long a full run measures the latency at the common rate, if longer than its other phases. */
  readonly calmMs?: number;
}

const ours = (name: string, start: Start): Contender => ({ name, start, ours: true });
const rival = (name: string, start: Start): Contender => ({ name, start });

const LEVELS: readonly Level[] = [
  {
    name: 'no storage',
    promise: 'The upper bound: a grpc-js server that forwards messages and stores nothing.',
    survives: false,
    contenders: [
      rival('bare grpc-js, one call per task', bare(false)),
      rival(`bare grpc-js, frames of ${BATCH}`, bare(true)),
    ],
  },
  {
    name: 'memory',
    promise: 'An acknowledged task is in the memory of one server, and lost with its process.',
    survives: false,
    contenders: [
      ours('AgentHub', agentHub({ flags: { 'data-log': 'memory' }, batch: 1 })),
      ours(`AgentHub, batches of ${BATCH}`, agentHub({ flags: { 'data-log': 'memory' }, batch: BATCH })),
      rival('JetStream, memory storage', jetStream({ storage: 'memory', sync: '1s', servers: 1 })),
      rival('RabbitMQ, transient queue', rabbitMq({ queue: 'transient', nodes: 1 })),
      rival('BullMQ, Redis without AOF', redis({ fsync: 'never' })),
    ],
  },
  {
    name: 'one disk',
    promise:
      'An acknowledged task is written to one disk, and survives the process. A power failure may lose the last second.',
    survives: true,
    contenders: [
      ours(
        'AgentHub',
        agentHub({ flags: { 'data-sync': 'interval', 'data-sync-interval-ms': '1s' }, batch: 1 }),
      ),
      ours(
        `AgentHub, batches of ${BATCH}`,
        agentHub({ flags: { 'data-sync': 'interval', 'data-sync-interval-ms': '1s' }, batch: BATCH }),
      ),
      ours('AgentHub on NATS, batches', agentHub({ flags: {}, batch: BATCH, nats: 1 })),
      rival('JetStream, file storage', jetStream({ storage: 'file', sync: '1s', servers: 1 })),
      rival('RabbitMQ, durable queue', rabbitMq({ queue: 'durable', nodes: 1 })),
      rival('BullMQ, AOF everysec', redis({ fsync: 'everysec' })),
    ],
  },
  {
    name: 'one disk, flushed',
    promise: 'A task is flushed to one disk before its acknowledgement, and survives a power failure.',
    survives: true,
    contenders: [
      ours('AgentHub', agentHub({ flags: { 'data-sync': 'always' }, batch: 1 })),
      ours(`AgentHub, batches of ${BATCH}`, agentHub({ flags: { 'data-sync': 'always' }, batch: BATCH })),
      ours('AgentHub on NATS, batches', agentHub({ flags: {}, batch: BATCH, nats: 1, sync: 'always' })),
      rival('JetStream, sync always', jetStream({ storage: 'file', sync: 'always', servers: 1 })),
      rival('RabbitMQ, quorum queue', rabbitMq({ queue: 'quorum', nodes: 1 })),
      rival('BullMQ, AOF always', redis({ fsync: 'always' })),
    ],
  },
  {
    name: 'three replicas',
    promise:
      'Two of three servers, here on one machine, have a task before its acknowledgement. RabbitMQ flushes each task, NATS every second.',
    survives: true,
    calmMs: REPLICATED_CALM_MS,
    contenders: [
      ours('AgentHub on NATS', agentHub({ flags: {}, batch: 1, nats: 3 })),
      ours('AgentHub on NATS, batches', agentHub({ flags: {}, batch: BATCH, nats: 3 })),
      rival('JetStream, R3', jetStream({ storage: 'file', sync: '1s', servers: 3 })),
      rival('RabbitMQ, quorum queue of 3', rabbitMq({ queue: 'quorum', nodes: 3 })),
    ],
  },
];

/** The results of a contender at a level. */
interface Row {
  readonly level: string;
  readonly name: string;
  readonly ours: boolean;
  readonly perSecond: number;
  /** Latency at the common rate, and at half of the system's own saturated rate. */
  readonly calm: Delay;
  readonly busy: Delay;
  /** Seconds of CPU time for 100,000 tasks. */
  readonly serverCpu: number;
  readonly clientCpu: number;
  /** Bytes written per task. */
  readonly written: number;
  /** Bytes on disk when all tasks are done. */
  readonly left: number;
  readonly killed: (LedgerTotals & { readonly backMs: number }) | undefined;
}

/** A contender that could not be measured, and why. */
interface Missing {
  readonly level: string;
  readonly name: string;
  readonly why: string;
}

const TEXT = `
One process publishes tasks of ${PAYLOAD_BYTES} bytes to a queue and consumes them. It runs Node with \`${HEAP_OPTION}\`.
Each system uses the Node client that its documentation recommends, in the mode that is documented as fast:

- AgentHub: one task at a time (\`publish\`, \`work\`), and in batches of ${BATCH} (\`publishBatch\`, \`workBatch\`). The history is off, because
  no other system keeps completed tasks here; [its overhead](history.md) is measured separately.
- JetStream (\`nats\`): one message per task, published asynchronously, pulled and acknowledged individually.
- RabbitMQ (\`amqplib\`): publisher confirms, a prefetch of 1,000, individual acknowledgements.
- BullMQ: bulks of ${BATCH}, and a concurrency of 200.

Each row is one run on a new server. Servers and clients share the cores and the disk of one machine. At the level _one disk_,
AgentHub flushes once a second, which is not its default, and is also compared with the others' flushed rows, because some are faster.

- **tasks/s**: with up to ${short(OUTSTANDING)} unfinished tasks.
- **p50, p99**: milliseconds until the worker receives a task, at ${short(COMMON_RATE)} tasks/s published individually. Latency counts from the
  time at which the task was due, even if it could not be sent then. With three replicas, a full run measures this for
  ${REPLICATED_CALM_MS / 1000} s, to include periodic work such as truncation.
- **p99, half**: the same at half of the system's own saturated rate.
- **CPU**: seconds per 100,000 tasks, for all server processes and for the client process.
- **written, left**: bytes written to disk per task, and disk usage after all tasks have completed.
- **lost, twice, stall**: the server (of three, the leader of the queue) is killed with \`kill -9\` under load, and restarted after
  300 ms. _Lost_ tasks were acknowledged but never delivered, _twice_ counts repeated deliveries, and _stall_ is the time until the
  next acknowledgement. The machine keeps running, so this does not test fsync.

Durability levels:
`;

/** Compares AgentHub with its alternatives, for each level of durability. */
export async function compare(rig: Rig): Promise<Report> {
  const rows: Row[] = [];
  const missing: Missing[] = [];
  const wanted = (level: Level): readonly Contender[] =>
    level.contenders.filter(({ name }) => `${level.name}: ${name}`.includes(rig.match));
  const total = LEVELS.reduce((sum, level) => sum + wanted(level).length, 0);
  for (const level of LEVELS) {
    for (const contender of wanted(level)) {
      const { name } = contender;
      const showProgress = (what: string): void =>
        rig.showProgress(`${rows.length + missing.length + 1} of ${total}: ${level.name}: ${name}: ${what}`);
      try {
        rows.push(await measured(rig, level, contender, showProgress));
      } catch (error) {
        const why = Error.isError(error) ? error.message.split('\n')[0]! : String(error);
        missing.push({ level: level.name, name, why });
        showProgress(`left out: ${why}`);
      }
    }
  }
  return reportOf(rows, missing, [...natsVersions(), ...peerVersions()]);
}

function reportOf(rows: readonly Row[], missing: readonly Missing[], versions: readonly string[]): Report {
  const promises = LEVELS.map(({ name, promise }) => `- **${name}**: ${promise}`).join('\n');
  return {
    text: [TEXT.trim(), promises, `Versions: ${versions.join(', ')}.`, whereBehind(rows), absent(missing)]
      .filter((part) => part !== '')
      .join('\n\n'),
    results: resultsOf(rows),
    tables: LEVELS.map((level) => tableOf(level, rows)).filter(({ rows: all }) => all.length > 0),
    charts: [
      chartOf(rows, 'Tasks per second', 'tasks/s; more is better', ({ perSecond }) => perSecond),
      chartOf(
        rows,
        'CPU per 100,000 tasks',
        'seconds, servers and clients; less is better',
        (row) => row.serverCpu + row.clientCpu,
      ),
      chartOf(
        rows,
        `Latency at ${short(COMMON_RATE)} tasks/s`,
        'p99, ms; less is better',
        ({ calm }) => calm.p99,
      ),
    ],
    raw: { rows, missing },
  };
}

async function measured(
  rig: Rig,
  level: Level,
  { name, start, ours = false }: Contender,
  showProgress: (what: string) => void,
): Promise<Row> {
  const [warmMs, measureMs, pacedMs] = rig.quick ? [300, 700, 700] : [1000, 3000, 2500];
  const common = { payloadBytes: PAYLOAD_BYTES, outstanding: OUTSTANDING, warmMs, measureMs };
  return serving(rig, start, showProgress, async ({ daemons, spec, victim }) => {
    const before = usageOf(daemons);
    const load = new Child<CompareCalls>('compare/load/main.ts', [HEAP_OPTION]);
    try {
      showProgress('saturated');
      const done = await withTimeout(load.call('saturate', { ...common, spec }), name);
      const after = usageOf(daemons);
      const perSecond = (done.tasks / done.ms) * 1000;
      const left = daemons.reduce((sum, daemon) => sum + daemon.disk(), 0);
      const paced = { ...common, spec, warmMs: warmMs / 2, measureMs: pacedMs };
      showProgress(`at ${short(COMMON_RATE)} tasks/s`);
      const calmMs = rig.quick ? pacedMs : (level.calmMs ?? pacedMs);
      const calm = await withTimeout(
        load.call('paced', { ...paced, measureMs: calmMs, perSecond: COMMON_RATE, single: true }),
        name,
      );
      showProgress('at half load');
      const half = { ...paced, perSecond: perSecond / 2, single: false };
      const busy = await withTimeout(load.call('paced', half), name);
      const killed = level.survives
        ? await survived(
            load,
            await victim(),
            () => load.call('endure', { ...common, spec, outstanding: 400 }),
            rig,
            showProgress,
          )
        : undefined;
      return {
        level: level.name,
        name,
        ours,
        perSecond,
        calm,
        busy,
        serverCpu: (after.cpuUs - before.cpuUs) / done.all / 10,
        clientCpu: done.loadCpuUs / done.tasks / 10,
        written: (after.written - before.written) / done.all,
        left,
        killed,
      };
    } finally {
      load.kill();
    }
  });
}

async function survived(
  load: Child<CompareCalls>,
  victim: Daemon,
  endure: () => Promise<LedgerTotals>,
  rig: Rig,
  showProgress: (what: string) => void,
): Promise<LedgerTotals & { readonly backMs: number }> {
  showProgress('killed under load');
  const finished = withTimeout(endure(), victim.options.name);
  await sleep(rig.quick ? 500 : 1500);
  await victim.kill();
  const killedAt = performance.now();
  const accepted = await load.call('accepted', undefined);
  await sleep(300);
  await victim.start();
  while ((await load.call('accepted', undefined)) <= accepted && performance.now() - killedAt < 20_000)
    await sleep(10);
  const backMs = performance.now() - killedAt;
  await sleep(rig.quick ? 300 : 1000);
  await load.call('stop', undefined);
  return { ...(await finished), backMs };
}

/** Runs `use` with the servers of a contender, and removes them afterwards. */
async function serving<T>(
  rig: Rig,
  start: Start,
  showProgress: (what: string) => void,
  use: (running: Running) => Promise<T>,
): Promise<T> {
  const dir = mkdtempSync(join(rig.folder, 'compare-'));
  showProgress('starting');
  let running: Running | undefined;
  try {
    running = await start(dir);
    return await use(running);
  } finally {
    for (const daemon of [...(running?.daemons ?? []), ...(running?.beside ?? [])]) await daemon.kill();
    rmSync(dir, { recursive: true, force: true });
  }
}

function usageOf(daemons: Running['daemons']): { cpuUs: number; written: number } {
  const all = daemons.map((daemon) => daemon.usage());
  const sum = (metric: 'cpuUs' | 'written'): number => all.reduce((total, one) => total + one[metric], 0);
  return { cpuUs: sum('cpuUs'), written: sum('written') };
}

/** Applies the time limit, so that one system cannot block the whole run. */
async function withTimeout<T>(measuring: Promise<T>, name: string): Promise<T> {
  const aborter = new AbortController();
  const late = sleep(PHASE_TIMEOUT_MS, undefined, { signal: aborter.signal }).then(() => {
    throw new Error(`${name} did not finish within ${PHASE_TIMEOUT_MS / 1000} s`);
  });
  late.catch(() => {});
  try {
    return await Promise.race([measuring, late]);
  } finally {
    aborter.abort();
  }
}

function tableOf(level: Level, rows: readonly Row[]): Table {
  const shown = rows.filter((row) => row.level === level.name);
  const killed = level.survives ? ['lost', 'twice', 'stall, s'] : [];
  return {
    title: level.name[0]!.toUpperCase() + level.name.slice(1),
    columns: [
      '',
      'tasks/s',
      'p50, ms',
      'p99, ms',
      'p99, half',
      'CPU servers, s',
      'CPU clients, s',
      'written, B',
      'left, MiB',
      ...killed,
    ],
    rows: shown.map((row) => [
      row.ours ? `**${row.name}**` : row.name,
      short(row.perSecond),
      short(row.calm.p50),
      short(row.calm.p99),
      short(row.busy.p99),
      short(row.serverCpu),
      short(row.clientCpu),
      short(row.written),
      short(row.left / 2 ** 20),
      ...(row.killed
        ? [short(row.killed.lost), short(row.killed.redelivered), short(row.killed.backMs / 1000)]
        : []),
    ]),
  };
}

function chartOf(rows: readonly Row[], title: string, unit: string, value: (row: Row) => number): Bars {
  const groups = LEVELS.map(({ name }) => ({
    name,
    bars: rows
      .filter(({ level }) => level === name)
      .map((row) => ({ name: row.name, value: value(row), ours: row.ours })),
  }));
  return { title, unit, groups: groups.filter(({ bars }) => bars.length > 0) };
}

/** The metrics to compare. `more`: higher is better. */
const METRICS: readonly {
  readonly name: string;
  readonly more: boolean;
  readonly show: (value: number) => string;
  readonly of: (row: Row) => number;
}[] = [
  { name: 'tasks/s', more: true, show: short, of: ({ perSecond }) => perSecond },
  { name: 'p50', more: false, show: (value) => `${short(value)} ms`, of: ({ calm }) => calm.p50 },
  { name: 'p99', more: false, show: (value) => `${short(value)} ms`, of: ({ calm }) => calm.p99 },
  {
    name: 'p99 at half load',
    more: false,
    show: (value) => `${short(value)} ms`,
    of: ({ busy }) => busy.p99,
  },
  {
    name: 'total CPU',
    more: false,
    show: (value) => `${short(value)} s`,
    of: ({ serverCpu, clientCpu }) => serverCpu + clientCpu,
  },
  {
    name: 'server CPU',
    more: false,
    show: (value) => `${short(value)} s`,
    of: ({ serverCpu }) => serverCpu,
  },
  { name: 'bytes written', more: false, show: (value) => `${short(value)} B`, of: ({ written }) => written },
  {
    name: 'left on disk',
    more: false,
    show: (value) => `${short(value / 2 ** 20)} MiB`,
    of: ({ left }) => left,
  },
  { name: 'tasks lost', more: false, show: short, of: ({ killed }) => killed?.lost ?? 0 },
  { name: 'tasks delivered twice', more: false, show: short, of: ({ killed }) => killed?.redelivered ?? 0 },
  {
    name: 'stall after a kill',
    more: false,
    show: (value) => `${short(value)} s`,
    of: ({ killed }) => (killed?.backMs ?? 0) / 1000,
  },
];

/** AgentHub's rows at a level, and the others' rows that give at least its guarantee: a safer queue may also be faster. */
function sidesAt(level: string, rows: readonly Row[]): [ours: Row[], theirs: Row[]] {
  const levels = level === 'one disk' ? [level, 'one disk, flushed'] : [level];
  return [
    rows.filter((row) => row.ours && row.level === level),
    rows.filter((row) => !row.ours && levels.includes(row.level)),
  ];
}

/** Lists the metrics in which the best row of AgentHub is behind the best one of the others. */
function whereBehind(rows: readonly Row[]): string {
  const losses: string[] = [];
  for (const { name: level } of LEVELS.slice(1)) {
    const [ourBest, theirBest] = sidesAt(level, rows);
    if (ourBest.length === 0 || theirBest.length === 0) continue;
    for (const { name, more, show, of } of METRICS) {
      // A row without this figure can't be the best.
      const rank = (row: Row): number => (Number.isFinite(of(row)) ? (more ? of(row) : -of(row)) : -Infinity);
      const best = (all: readonly Row[]): Row => all.reduce((a, b) => (rank(b) > rank(a) ? b : a));
      const [our, their] = [best(ourBest), best(theirBest)];
      const behind = more ? of(their) / of(our) : of(our) / Math.max(of(their), 1e-9);
      if (behind <= 1.05 || of(our) === of(their)) continue;
      const much = Number.isFinite(behind) && behind < 1000 ? ` (${behind.toFixed(1)} ×)` : '';
      losses.push(
        `- ${level}, ${name}: ${their.name} ${show(of(their))}, ${our.name} ${show(of(our))}${much}`,
      );
    }
  }
  return losses.length === 0
    ? '**Where AgentHub is behind:** nowhere by more than 5 %.'
    : `**Where AgentHub is behind** by more than 5 %, comparing its best row with the best of the others:\n\n${losses.join('\n')}`;
}

function absent(missing: readonly Missing[]): string {
  if (missing.length === 0) return '';
  const list = missing.map(({ level, name, why }) => `- ${level}: ${name}: ${why}`).join('\n');
  return `**Not measured:**\n\n${list}`;
}

function resultsOf(rows: readonly Row[]): Result[] {
  return LEVELS.slice(1).flatMap(({ name: level }) => {
    const [ours, theirs] = sidesAt(level, rows);
    const [our, their] = [ours, theirs].map((side) => side.toSorted((a, b) => b.perSecond - a.perSecond)[0]);
    if (our === undefined || their === undefined) return [];
    const lost = ours.reduce((sum, { killed }) => sum + (killed?.lost ?? 0), 0);
    return [
      {
        name: `Throughput without the history, relative to the fastest alternative: ${level}`,
        value: `${(our.perSecond / their.perSecond).toFixed(1)} × (${our.name} against ${their.name}), ${lost} tasks lost`,
      },
    ];
  });
}
