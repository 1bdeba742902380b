import { setTimeout as sleep } from 'node:timers/promises';
import type { Child } from '../child.ts';
import type { Span } from '../load/meter.ts';
import type { Rig } from '../rig.ts';
import { streamNames } from './chunks.ts';
import type { Percentiles, StreamCalls } from './main.ts';
import type { Servers, System } from './systems.ts';
import { withProcess } from './systems.ts';

/** CPU time per chunk that a reader has received, in microseconds. */
export interface CpuPerChunk {
  readonly serverUs: number;
  readonly writerUs: number;
  readonly readerUs: number;
}

/** The result of {@link throughputRun}. */
export interface Throughput extends CpuPerChunk {
  readonly perSecond: number;
}

/** The result of {@link latencyRun}. */
export interface Latency extends CpuPerChunk, Percentiles {}

/** The memory of a broker after some ended streams, in bytes. */
export interface Memory {
  readonly streams: number;
  readonly rss: number;
  readonly live: number;
}

/** Streams that are written at a fixed rate. */
export interface PacedLoad extends Span {
  readonly streams: number;
  readonly readersPerStream: number;
  /** Chunks a second of each stream. */
  readonly perSecond: number;
}

interface Parties {
  readonly servers: Servers;
  readonly writer: Child<StreamCalls>;
  readonly reader: Child<StreamCalls>;
}

/** The share of the chunks that a throughput run first sends through other streams, to warm up. */
const WARM_SHARE = 0.2;

/** Measures how fast `chunks` chunks of each stream get from the writer to the reader. */
export function throughputRun(
  rig: Rig,
  system: System,
  streams: number,
  chunks: number,
): Promise<Throughput> {
  return withParties(rig, system, async (parties) => {
    const { servers, writer, reader } = parties;
    const pass = async (prefix: string, count: number): Promise<Throughput> => {
      const target = { system: servers.system, port: servers.port, names: streamNames(prefix, streams) };
      await writer.call('openWriter', target);
      const { ms, cpu } = await timed(parties, streams * count, () =>
        Promise.all([
          reader.call('readAll', { target, chunks: count }),
          writer.call('writeSaturated', count).then(() => writer.call('closeWriter', undefined)),
        ]),
      );
      return { perSecond: ((streams * count) / ms) * 1000, ...cpu };
    };
    await pass('warm', Math.ceil(chunks * WARM_SHARE));
    return pass('measured', chunks);
  });
}

/** Measures the time from when a chunk is due until a reader of server-sent events has it. */
export function latencyRun(rig: Rig, system: System, load: PacedLoad): Promise<Latency> {
  const { streams, readersPerStream, perSecond, warmMs, measureMs } = load;
  const warm = (warmMs / 1000) * perSecond;
  const chunks = warm + (measureMs / 1000) * perSecond;
  return withParties(rig, system, async (parties) => {
    const { servers, writer, reader } = parties;
    const names = streamNames('stream', streams);
    const readers = names.flatMap((name) => Array<string>(readersPerStream).fill(name));
    await writer.call('openWriter', { system: servers.system, port: servers.port, names });
    await reader.call('openSseReaders', { port: servers.httpPort, names: readers, chunks, warm });
    const { output, cpu } = await timed(parties, readers.length * chunks, () =>
      Promise.all([reader.call('sseLatencies', undefined), writer.call('writePaced', { chunks, perSecond })]),
    );
    await writer.call('closeWriter', undefined);
    return { ...output[0], ...cpu };
  });
}

/** Measures the memory of one broker when the number of ended streams has reached each of the totals. */
export function memoryRun(rig: Rig, totals: readonly number[]): Promise<Memory[]> {
  return rig.broker({}, ({ child, port }) =>
    withProcess(async (client) => {
      const readings: Memory[] = [];
      for (const streams of totals) {
        rig.showProgress(`memory after ${streams} streams`);
        await client.call('endStreams', { port, count: streams - (readings.at(-1)?.streams ?? 0) });
        // An ended task stays in its shard until the history has stored it.
        while ((await child.call('held', undefined)).tasks > 0) await sleep(100);
        const { rssBytes, heapBytes, bufferBytes } = await child.call('usage', { collect: true });
        readings.push({ streams, rss: rssBytes, live: heapBytes + bufferBytes });
      }
      return readings;
    }),
  );
}

function withParties<T>(rig: Rig, system: System, use: (parties: Parties) => Promise<T>): Promise<T> {
  return system.run(rig, (servers) =>
    withProcess((writer) => withProcess((reader) => use({ servers, writer, reader }))),
  );
}

async function timed<T>(
  { servers, writer, reader }: Parties,
  chunks: number,
  run: () => Promise<T>,
): Promise<{ readonly output: T; readonly ms: number; readonly cpu: CpuPerChunk }> {
  const readCpu = (): Promise<[number, number, number]> =>
    Promise.all([servers.cpuUs(), writer.call('cpuUs', undefined), reader.call('cpuUs', undefined)]);
  const before = await readCpu();
  const startedAt = performance.now();
  const output = await run();
  const ms = performance.now() - startedAt;
  const after = await readCpu();
  const perChunk = (party: 0 | 1 | 2): number => (after[party] - before[party]) / chunks;
  return { output, ms, cpu: { serverUs: perChunk(0), writerUs: perChunk(1), readerUs: perChunk(2) } };
}
