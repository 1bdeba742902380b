import { join } from 'node:path';
import { median, short, spread } from '../figures.ts';
import type { KeysRun } from '../keys/runs.ts';
import { runBroker, runBullMq } from '../keys/runs.ts';
import type { KeySet } from '../load/batches.ts';
import type { Report } from '../report.ts';
import { timing } from '../report.ts';
import { extractRevision } from '../revisions.ts';
import type { Rig } from '../rig.ts';

/** The last change to the broker before it had keys. */
const BASELINE = '492b78b2';

const KEYS = 10_000;
const SERIAL: KeySet = { field: 'serialKey', prefix: 'key-', count: KEYS };
const FAIRNESS: KeySet = { ...SERIAL, field: 'fairnessKey' };
/** Waiting tasks of the other fairness keys. They must outlast a slow commit, which stops publishing but not deliveries. */
const RESERVE = 10 * KEYS;

const NAMES = {
  before: `no keys, commit ${BASELINE}`,
  plain: 'no keys',
  serial: 'serial keys',
  serialBacklog: 'serial keys, one with a backlog',
  fair: 'fairness keys',
  fairBacklog: 'fairness keys, one with a backlog',
  sdk: 'serial keys, through the SDK',
  bullMq: 'BullMQ, no keys',
};
type Contender = keyof typeof NAMES;

/** A figure of one contender relative to another, and its bound. */
interface Goal {
  readonly name: string;
  readonly figure: 'perSecond' | 'cpuUs';
  readonly of: readonly [Contender, Contender];
  /** The lowest ratio of throughputs, or the highest ratio of CPU times. */
  readonly bound: number;
}

const method = (backlog: number): string => `
The closed loop of [session throughput](native.md), with one mailbox: batches of 100 tasks of 150 bytes including their key, on
a file log that syncs every commit. Tasks get one of ${short(KEYS)} keys, round-robin. The contenders run back to back in new
processes, in reverse order in every other turn. A ratio is the median of the ratios within each turn.

- **Commit ${BASELINE}** is the broker before it had keys, with the dependencies and the load generator of this checkout.
- **Backlog**: ${short(backlog)} tasks with one more key are queued in the same mailbox first. That key gets its turns like any other.
  _Still waiting_ is the rest of the backlog after the run, in the turn with the least.
- **Fairness keys** have ${short(RESERVE)} tasks waiting throughout, with or without a backlog. Otherwise the backlog would get every
  delivery that they leave unused, and would drain.
- **The SDK and BullMQ** both get payloads of about 100 bytes from their Node clients, in batches of 100. The SDK uses \`publishBatch\`
  and \`workBatch\`; the other rows use prepared frames. BullMQ has a concurrency of 200 and 1,000 unfinished jobs, and its Redis
  syncs only once a second.
`;

/** Measures what serial and fairness keys cost, for the tasks that have them and for those that don't. */
export async function keys(rig: Rig): Promise<Report> {
  const turns = rig.quick ? 1 : 5;
  const span = rig.quick ? { warmMs: 500, measureMs: 1000 } : { warmMs: 2000, measureMs: 1500 };
  const backlog = rig.quick ? 100_000 : 1_000_000;
  const script = join(extractRevision(BASELINE), 'test/bench/broker/main.ts');
  const contenders: [Contender, () => Promise<KeysRun>][] = [
    ['before', () => runBroker(rig, span, { script })],
    ['plain', () => runBroker(rig, span, {})],
    ['serial', () => runBroker(rig, span, { keys: SERIAL })],
    ['serialBacklog', () => runBroker(rig, span, { keys: SERIAL, backlog })],
    ['fair', () => runBroker(rig, span, { keys: FAIRNESS, reserve: RESERVE })],
    ['fairBacklog', () => runBroker(rig, span, { keys: FAIRNESS, reserve: RESERVE, backlog })],
    ['sdk', () => runBroker(rig, span, { keys: SERIAL, load: 'sdkLoad' })],
    ['bullMq', () => runBullMq(rig, span)],
  ];
  const wanted = contenders.filter(([contender]) => NAMES[contender].includes(rig.match));
  const runs = new Map<Contender, KeysRun[]>(wanted.map(([contender]) => [contender, []]));
  for (let turn = 1; turn <= turns; turn++) {
    for (const [contender, run] of turn % 2 === 1 ? wanted : wanted.toReversed()) {
      rig.showProgress(`turn ${turn} of ${turns}: ${NAMES[contender]}`);
      runs.get(contender)!.push(await run());
    }
  }
  return { ...figuresOf(runs, goalsFor(backlog)), text: method(backlog) + timing(turns, span) };
}

function goalsFor(backlog: number): Goal[] {
  const serial = `Throughput with ${short(KEYS)} serial keys`;
  const beside = (kind: string): string =>
    `CPU per task while one ${kind} key has a backlog of ${short(backlog)}, relative to none`;
  return [
    {
      name: `Throughput without keys, relative to commit ${BASELINE}`,
      figure: 'perSecond',
      of: ['plain', 'before'],
      bound: 0.95,
    },
    { name: `${serial}, relative to no keys`, figure: 'perSecond', of: ['serial', 'plain'], bound: 0.5 },
    {
      name: `${serial} through the SDK, relative to BullMQ without keys`,
      figure: 'perSecond',
      of: ['sdk', 'bullMq'],
      bound: 5,
    },
    { name: beside('serial'), figure: 'cpuUs', of: ['serialBacklog', 'serial'], bound: 1.2 },
    { name: beside('fairness'), figure: 'cpuUs', of: ['fairBacklog', 'fair'], bound: 1.2 },
  ];
}

function figuresOf(
  runs: ReadonlyMap<Contender, readonly KeysRun[]>,
  goals: readonly Goal[],
): Omit<Report, 'text'> {
  const measured = goals
    .filter(({ of }) => of.every((contender) => runs.has(contender)))
    .map(({ name, figure, of: [one, other], bound }) => {
      const ratios = runs.get(one)!.map((run, turn) => run[figure] / runs.get(other)![turn]![figure]);
      const ratio = median(ratios);
      const [sign, met] = figure === 'perSecond' ? ['≥', ratio >= bound] : ['≤', ratio <= bound];
      return { name, value: `${ratio.toFixed(2)} ×`, range: spread(ratios), goal: `${sign} ${bound}`, met };
    });
  return {
    results: measured.map(({ name, value }) => ({ name, value })),
    tables: [
      {
        title: 'Goals',
        columns: ['', 'ratio', 'range', 'goal', 'met'],
        rows: measured.map(({ name, value, range, goal, met }) => [
          name,
          value,
          range,
          goal,
          met ? 'yes' : 'no',
        ]),
      },
      {
        title: 'Tasks per second',
        columns: ['', 'tasks/s', 'range', 'server CPU, µs/task', 'still waiting'],
        rows: [...runs].map(([contender, all]) => {
          const speeds = all.map(({ perSecond }) => perSecond);
          return [
            NAMES[contender],
            short(median(speeds)),
            spread(speeds),
            short(median(all.map(({ cpuUs }) => cpuUs))),
            short(Math.min(...all.map(({ waiting }) => waiting))),
          ];
        }),
      },
    ],
    charts: [],
    raw: Object.fromEntries([...runs].map(([contender, all]) => [NAMES[contender], all])),
  };
}
