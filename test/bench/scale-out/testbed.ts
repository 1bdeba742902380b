import { execFile } from 'node:child_process';
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { promisify } from 'node:util';
import type { NatsServer } from '../../support/nats/server.ts';
import { freePort } from '../../support/nats/server.ts';
import { Child } from '../child.ts';
import { processorTime } from '../cpu-steal.ts';
import { onReplicas, withNats, withThreeNats } from '../nats.ts';
import { cpuOf } from '../processes.ts';
import { HEAP_OPTION } from '../rig.ts';
import type { BrokerCalls } from './broker/main.ts';
import type { ClientCalls } from './clients/main.ts';
import { CpuLimits } from './cpu-limits.ts';
import type { Figures, Sample } from './samples.ts';
import { figuresOf } from './samples.ts';
import type { WorkloadName } from './workloads.ts';

/** The default of `shards`. */
const SHARDS = 16;
const SAMPLE_MS = 2000;
const BALANCE_TIMEOUT_MS = 60_000;

/** A cluster and its load. */
export interface Setup {
  readonly brokers: number;
  readonly workload: WorkloadName;
  readonly capabilities: number;
  /** The `spread` of all capabilities: a number or `auto`. Without it, the cluster has no placement rules. */
  readonly spread: string | undefined;
  /** Whether the brokers advertise their addresses, so that clients are redirected. */
  readonly redirects: boolean;
  readonly replicas: 1 | 3;
}

/** The phases of a run, in milliseconds. */
export interface Phases {
  /** Without a CPU limit, so that V8 compiles quickly. */
  readonly warmMs: number;
  /** With the limit, while shards and sessions find their places. */
  readonly settleMs: number;
  readonly measureMs: number;
}

/** Options of a {@link Testbed}. */
export interface TestbedOptions {
  /** The source tree of the brokers and the SDK. */
  readonly checkout: string;
  /** The size of the largest cluster. */
  readonly brokers: number;
  /** The CPU limit of each broker, in cores. */
  readonly limit: number;
  /** The folder for the data of NATS. */
  readonly folder: string;
  /** The folder for CPU profiles of the measured phase, one per broker. */
  readonly profile?: string | undefined;
  /** Gets the figures of every few seconds under the limit. */
  readonly onInterval?: (figures: Figures) => void;
}

/** The processes of brokers and clients. Each run forms a new cluster in them, on new NATS servers. */
export class Testbed implements AsyncDisposable {
  private readonly options: TestbedOptions;
  private readonly limits = new CpuLimits();
  private readonly brokers: readonly Child<BrokerCalls>[];
  private readonly clients = new Child<ClientCalls>('scale-out/clients/main.ts', [HEAP_OPTION]);

  /** @throws Error if CPU limits are not permitted. */
  static async start(options: TestbedOptions): Promise<Testbed> {
    const testbed = new Testbed(options);
    try {
      for (const { pid } of testbed.brokers) testbed.limits.add(pid);
      return testbed;
    } catch (error) {
      await testbed[Symbol.asyncDispose]();
      throw error;
    }
  }

  private constructor(options: TestbedOptions) {
    this.options = options;
    this.brokers = Array.from(
      { length: options.brokers },
      () => new Child<BrokerCalls>('scale-out/broker/main.ts', ['--expose-gc']),
    );
  }

  /** Measures a new cluster. @throws Error if an operation fails. The testbed is unusable after that. */
  run(setup: Setup, phases: Phases): Promise<Figures> {
    const { folder, checkout } = this.options;
    const run = async (nats: readonly NatsServer[]): Promise<Figures> => {
      const brokers = this.brokers.slice(0, setup.brokers);
      const addresses = await this.formCluster(setup, brokers, nats);
      await this.clients.call('start', { ...setup, checkout, addresses });
      const figures = await this.measure(phases, brokers, nats);
      await this.clients.call('stop', undefined);
      await Promise.all(brokers.map((broker) => broker.call('stop', undefined)));
      return figures;
    };
    return setup.replicas === 1
      ? withNats((nats) => run([nats]), { folder })
      : withThreeNats(run, { folder, maxStore: 2 ** 40 });
  }

  async [Symbol.asyncDispose](): Promise<void> {
    this.limits[Symbol.dispose]();
    await Promise.all([this.clients, ...this.brokers].map((child) => child.end()));
  }

  /** Starts the brokers, and returns their addresses when each has its share of the shards. */
  private async formCluster(
    { redirects, spread }: Setup,
    brokers: readonly Child<BrokerCalls>[],
    nats: readonly NatsServer[],
  ): Promise<string[]> {
    const { checkout, folder } = this.options;
    const starting = brokers.map(async (broker, index) => {
      const port = await freePort();
      const address = `127.0.0.1:${port}`;
      const flags = {
        ...onReplicas(nats),
        ...(redirects ? { 'cluster-address': address } : {}),
        'service-name': `b${index}`,
        'grpc-port': `${port}`,
        'http-port': '0',
        'stop-deadline-ms': '0',
      };
      await broker.call('start', { checkout, flags });
      return address;
    });
    const addresses = await Promise.all(starting);
    if (spread !== undefined) {
      const file = join(folder, 'rules.yaml');
      writeFileSync(file, `rules: [{ taskTypes: '*', pool: default, spread: ${spread} }]`);
      const args = ['--broker', addresses[0]!, 'placement', 'set', file];
      await promisify(execFile)(join(checkout, 'agenthub'), args);
    }
    await untilBalanced(brokers);
    return addresses;
  }

  private async measure(
    { warmMs, settleMs, measureMs }: Phases,
    brokers: readonly Child<BrokerCalls>[],
    nats: readonly NatsServer[],
  ): Promise<Figures> {
    const { limit, profile, onInterval } = this.options;
    const observe = async (ms: number): Promise<Sample[]> => {
      const samples = [await this.sample(brokers, nats)];
      const count = Math.ceil(ms / SAMPLE_MS);
      for (let index = 1; index <= count; index++) {
        await sleep(Math.max(0, samples[0]!.atMs + (ms * index) / count - performance.now()));
        samples.push(await this.sample(brokers, nats));
        onInterval?.(figuresOf(samples.slice(-2), limit));
      }
      return samples;
    };
    await sleep(warmMs);
    if (profile !== undefined) await Promise.all(brokers.map((each) => each.call('startProfile', undefined)));
    this.limits.set(limit);
    await observe(settleMs);
    const samples = await observe(measureMs);
    this.limits.set(Infinity);
    if (profile !== undefined)
      for (const [index, broker] of brokers.entries())
        await broker.call('writeProfile', join(profile, `b${index}.cpuprofile`));
    return figuresOf(samples, limit);
  }

  private async sample(brokers: readonly Child<BrokerCalls>[], nats: readonly NatsServer[]): Promise<Sample> {
    const statuses = await Promise.all(brokers.map((broker) => broker.call('status', undefined)));
    const completed = await this.clients.call('completed', undefined);
    return {
      atMs: performance.now(),
      completed,
      brokers: statuses.map((status, index) => ({ ...status, cpuUs: cpuOf(brokers[index]!.pid) })),
      natsCpuUs: nats.reduce((sum, { pid }) => sum + cpuOf(pid!), 0),
      clientsCpuUs: cpuOf(this.clients.pid),
      machine: processorTime(),
    };
  }
}

async function untilBalanced(brokers: readonly Child<BrokerCalls>[]): Promise<void> {
  for (const deadline = performance.now() + BALANCE_TIMEOUT_MS; ; await sleep(100)) {
    const statuses = await Promise.all(brokers.map((broker) => broker.call('status', undefined)));
    const counts = statuses.map(({ shards }) => shards.length);
    const served = counts.reduce((sum, count) => sum + count, 0);
    if (served === SHARDS && Math.max(...counts) - Math.min(...counts) <= 1) return;
    if (performance.now() > deadline)
      throw new Error(
        `the brokers have not divided ${SHARDS} shards evenly: they serve ${counts.join(', ')}`,
      );
  }
}
