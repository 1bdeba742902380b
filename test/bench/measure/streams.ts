import { execFileSync } from 'node:child_process';
import { median, short } from '../figures.ts';
import type { Report, Result, Table } from '../report.ts';
import { timing } from '../report.ts';
import type { Rig } from '../rig.ts';
import { CHUNK_BYTES } from '../streams/chunks.ts';
import type { CpuPerChunk, Latency, Memory, Throughput } from '../streams/runs.ts';
import { latencyRun, memoryRun, throughputRun } from '../streams/runs.ts';
import type { System } from '../streams/systems.ts';
import { AGENTHUB, BARE, REDIS } from '../streams/systems.ts';

const STREAMS = 1_000;
const READERS = 1_000;
/** Chunks a second of one stream, as from a model. */
const RATE = 30;
const MIB = 2 ** 20;
const CPU_COLUMNS = ['server CPU µs', 'writer CPU µs', 'reader CPU µs'];

/** The turns of one system. */
interface Turns<Run> {
  readonly name: string;
  readonly runs: Run[];
}

/** The turns of AgentHub, and those of the system to compare with. */
type Pair<Run> = readonly [Turns<Run>, Turns<Run>];

const method = (chunks: number, redis: string): string => `
A chunk is ${CHUNK_BYTES} bytes of text. The writer, the reader and each server are separate processes, and the systems alternate.
AgentHub runs with its defaults, so a reader gets a chunk only after the file log has synced it. ${redis} runs with
\`appendfsync everysec\`, so its readers don't wait for the disk. The clients are the TypeScript SDK and ioredis. CPU times are per
chunk that a reader has received.

- **Throughput**: ${short(chunks)} chunks for each of ${short(STREAMS)} streams, until the reader has checked the order of all. In each tick of its
  event loop the writer adds one chunk to every stream, with \`emit\` or with one pipeline of \`XADD\`s, and waits only for
  back-pressure. The SDK joins the chunks that wait for a stream into one write; Redis gets one command per chunk. The reader has one
  loop per task, or one blocking \`XREAD\` for all keys. AgentHub's time includes opening the readers and ending the tasks.
- **Many streams**: ${short(STREAMS)} streams of ${RATE} chunks a second, each with one reader of server-sent events. Latency counts from when
  a chunk is due at the writer. A minimal Node server in front of Redis serves all readers from one blocking \`XREAD\`.
- **Many readers**: one such stream with ${short(READERS)} readers. The bare server gets each chunk over TCP, stores nothing, and writes
  the chunk to all responses.
- **Memory**: one broker runs tasks with 20 chunks of 1,000 bytes; a tenth of them have a reader. It is measured when the history
  has stored all of them, after a garbage collection. _Objects and buffers_ is what V8 and Node count as live on the main thread.

On two cores, CPU limits both loads with ${short(STREAMS)} streams. In the first, the broker, the writer and the reader need similar
shares, and no function dominates a profile. In the second, the broker's main thread is saturated, because it both stores the
chunks and writes them to the sockets. Redis and its SSE server divide a similar total between two processes.
`;

/** Measures output streams beside Redis Streams and a bare server of server-sent events. */
export async function streams(rig: Rig): Promise<Report> {
  const turns = rig.quick ? 1 : 3;
  const chunks = rig.quick ? 100 : 1_000;
  const span = rig.quick ? { warmMs: 1_000, measureMs: 1_000 } : { warmMs: 2_000, measureMs: 4_000 };
  const redis = redisVersion();
  const compare = async <Run>(
    what: string,
    other: System,
    run: (system: System) => Promise<Run>,
  ): Promise<Pair<Run>> => {
    const pair: Pair<Run> = [
      { name: AGENTHUB.name, runs: [] },
      { name: other.name, runs: [] },
    ];
    for (let turn = 1; turn <= turns; turn++) {
      for (const [index, system] of [AGENTHUB, other].entries()) {
        rig.showProgress(`${what}, turn ${turn} of ${turns}: ${system.name}`);
        pair[index]!.runs.push(await run(system));
      }
    }
    return pair;
  };
  const throughput = await compare('throughput', REDIS, (system) =>
    throughputRun(rig, system, STREAMS, chunks),
  );
  const manyStreams = await compare('many streams', REDIS, (system) =>
    latencyRun(rig, system, { ...span, streams: STREAMS, readersPerStream: 1, perSecond: RATE }),
  );
  const manyReaders = await compare('many readers', BARE, (system) =>
    latencyRun(rig, system, { ...span, streams: 1, readersPerStream: READERS, perSecond: RATE }),
  );
  const memory = await memoryRun(rig, rig.quick ? [500, 5_000] : [10_000, 100_000]);
  return {
    text: method(chunks, redis) + timing(turns, span).replace('Each load', 'Each latency'),
    results: [
      resultOf(
        `Chunks a second over ${short(STREAMS)} streams, writer to reader (goal ≥ 2 ×)`,
        throughput,
        'perSecond',
        '',
      ),
      resultOf(
        `Emit to SSE reader at ${short(STREAMS)} streams × ${RATE} chunks/s, p99`,
        manyStreams,
        'p99',
        ' ms',
      ),
      resultOf(`Emit to ${short(READERS)} SSE readers of one stream, p99`, manyReaders, 'p99', ' ms'),
      memoryResult(memory[0]!, memory[1]!),
    ],
    tables: [
      throughputTable(throughput),
      latencyTable('Many streams: latency in ms', manyStreams),
      latencyTable('Many readers: latency in ms', manyReaders),
      {
        title: 'Memory in MiB',
        columns: ['ended streams', 'RSS', 'objects and buffers'],
        rows: memory.map(({ streams: count, rss, live }) =>
          [count, rss / MIB, live / MIB].map((value) => short(value)),
        ),
      },
    ],
    charts: [],
    raw: { chunks, throughput, manyStreams, manyReaders, memory },
  };
}

function redisVersion(): string {
  const [, version] = /v=(\S+)/.exec(execFileSync('redis-server', ['--version'], { encoding: 'utf8' })) ?? [];
  return `Redis ${version}`;
}

function medianOf<Key extends string>({ runs }: Turns<Record<Key, number>>, key: Key): number {
  return median(runs.map((run) => run[key]));
}

function resultOf<Key extends string>(
  name: string,
  [ours, other]: Pair<Record<Key, number>>,
  key: Key,
  unit: string,
): Result {
  const value = medianOf(ours, key);
  return {
    name,
    value: `${short(value)}${unit} (${(value / medianOf(other, key)).toFixed(2)} × ${other.name})`,
  };
}

function memoryResult(few: Memory, many: Memory): Result {
  return {
    name: `Broker memory after ${short(many.streams)} ended streams of 20 KB`,
    value: `RSS ${short(many.rss / MIB)} MiB (${(many.rss / few.rss).toFixed(2)} × that after ${short(few.streams)})`,
  };
}

function rowsOf<Key extends string>(
  pair: Pair<Record<Key, number> & CpuPerChunk>,
  keys: readonly Key[],
): string[][] {
  const all = [...keys, 'serverUs', 'writerUs', 'readerUs'] as const;
  return pair.map((turns) => [
    turns.name,
    ...all.map((key) => short(medianOf<Key | keyof CpuPerChunk>(turns, key))),
  ]);
}

function throughputTable(pair: Pair<Throughput>): Table {
  return {
    title: 'Throughput',
    columns: ['', 'chunks/s', ...CPU_COLUMNS],
    rows: rowsOf(pair, ['perSecond']),
  };
}

function latencyTable(title: string, pair: Pair<Latency>): Table {
  const keys = ['p50', 'p90', 'p99', 'max'] as const;
  return { title, columns: ['', ...keys, ...CPU_COLUMNS], rows: rowsOf(pair, keys) };
}
