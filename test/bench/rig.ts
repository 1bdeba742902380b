import { mkdtempSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import type { BrokerCalls } from './broker/main.ts';
import { Child } from './child.ts';
import type { LoadCalls } from './load/main.ts';

/**
 * V8 options of the load generator, whose garbage collection pauses would count as latency of the broker. A large old
 * space avoids full collections of 10 to 30 ms, three times a second. The young generation is small and collected on the
 * main thread, because freeing thousands of buffers at once on the broker's core also takes 10 ms.
 */
const LOAD_GENERATOR_OPTIONS = [
  '--initial-old-space-size=2000',
  '--min-semi-space-size=1',
  '--max-semi-space-size=1',
  '--single-threaded-gc',
];

/** For busy processes other than the broker, which would otherwise run several full collections a second. */
export const HEAP_OPTION = '--initial-old-space-size=256';

/** Options of a {@link Rig}. */
export interface RigOptions {
  /** Whether to run only briefly, to see that everything works. */
  readonly quick: boolean;
  /** Where brokers keep their logs. Its disk is the one that is measured. */
  readonly folder: string;
  /** The folder for CPU profiles of the brokers. */
  readonly profile: string | undefined;
  /** Measure only the parts whose names contain this. */
  readonly match: string;
  /** Shows the progress. */
  readonly showProgress: (text: string) => void;
}

/** A broker that is being measured. */
export interface RunningBroker {
  readonly child: Child<BrokerCalls>;
  readonly port: number;
  readonly httpPort: number;
}

/** Starts and stops the processes of a measurement. */
export class Rig {
  readonly quick: boolean;
  readonly folder: string;
  readonly match: string;
  readonly showProgress: (text: string) => void;
  private readonly profile: string | undefined;

  constructor(options: RigOptions) {
    this.quick = options.quick;
    this.folder = options.folder;
    this.match = options.match;
    this.showProgress = options.showProgress;
    this.profile = options.profile;
  }

  /** Runs `use` with a broker. `flags` are those of `agenthub serve`. */
  async broker<T>(
    flags: Readonly<Record<string, string>>,
    use: (broker: RunningBroker) => Promise<T>,
  ): Promise<T> {
    const dir = mkdtempSync(join(this.folder, 'broker-'));
    const profiling = this.profile === undefined ? [] : ['--cpu-prof', `--cpu-prof-dir=${this.profile}`];
    const child = new Child<BrokerCalls>('broker/main.ts', ['--expose-gc', ...profiling]);
    try {
      const { grpc, http } = await child.call('start', { 'data-dir': dir, ...flags });
      return await use({ child, port: grpc, httpPort: http });
    } finally {
      await child.end();
      rmSync(dir, { recursive: true, force: true });
    }
  }

  /** Runs `use` with brokers `b0`, `b1` …, started one after the other, each with the flags for its name. */
  brokers<T>(
    flags: (name: string) => Readonly<Record<string, string>>,
    count: number,
    use: (all: readonly RunningBroker[]) => Promise<T>,
    all: readonly RunningBroker[] = [],
  ): Promise<T> {
    if (all.length === count) return use(all);
    const name = `b${all.length}`;
    return this.broker({ ...flags(name), 'service-name': name }, (broker) =>
      this.brokers(flags, count, use, [...all, broker]),
    );
  }

  /** Runs `use` with a load generator process. */
  async load<T>(use: (child: Child<LoadCalls>) => Promise<T>): Promise<T> {
    const child = new Child<LoadCalls>('load/main.ts', LOAD_GENERATOR_OPTIONS);
    try {
      return await use(child);
    } finally {
      await child.end();
    }
  }
}
