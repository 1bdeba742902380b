import { createHistogram } from 'node:perf_hooks';
import { serveCalls } from '../child.ts';
import { endStreams } from './ended-streams.ts';
import { readAll, readOverSse } from './readers.ts';
import { serveBare, serveFromRedis } from './sse-servers.ts';
import type { Target, Writer } from './writers.ts';
import { openWriter, writePaced, writeSaturated } from './writers.ts';

/** Readers of server-sent events, one for each of the names. The first `warm` chunks of each are not measured. */
interface SseReaders {
  readonly port: number;
  readonly names: readonly string[];
  readonly chunks: number;
  readonly warm: number;
}

/** Latency in milliseconds. */
export interface Percentiles {
  readonly p50: number;
  readonly p90: number;
  readonly p99: number;
  readonly max: number;
}

const latenciesUs = createHistogram();
const sseReaders: Promise<void>[] = [];
let writer: Writer;
let streams = 0;

/** A process of the measurement `streams`: a writer, a reader, or a server to compare with. */
const calls = {
  async openWriter(target: Target): Promise<void> {
    writer = await openWriter(target);
    streams = target.names.length;
  },
  writeSaturated: (chunks: number) => writeSaturated(writer, streams, chunks),
  writePaced: ({ chunks, perSecond }: { readonly chunks: number; readonly perSecond: number }) =>
    writePaced(writer, streams, chunks, perSecond),
  closeWriter: () => writer.close(),
  readAll: ({ target, chunks }: { readonly target: Target; readonly chunks: number }) =>
    readAll(target, chunks),
  async openSseReaders({ port, names, chunks, warm }: SseReaders): Promise<void> {
    const record = (chunk: number, latencyUs: number): void => {
      if (chunk >= warm) latenciesUs.record(latencyUs);
    };
    for (const name of names) sseReaders.push((await readOverSse({ port, name, chunks }, record)).ended);
  },
  /** Resolves when the readers have all their chunks. */
  async sseLatencies(): Promise<Percentiles> {
    await Promise.all(sseReaders);
    const at = (percentile: number): number => latenciesUs.percentile(percentile) / 1000;
    return { p50: at(50), p90: at(90), p99: at(99), max: latenciesUs.max / 1000 };
  },
  serveFromRedis,
  serveBare,
  endStreams,
  /** The CPU time of this process, in microseconds. */
  cpuUs(): number {
    const { user, system } = process.cpuUsage();
    return user + system;
  },
};

/** The functions that this process offers. */
export type StreamCalls = typeof calls;

serveCalls(calls);
