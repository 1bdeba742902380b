import { execFile } from 'node:child_process';
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { promisify } from 'node:util';
import type { NatsServer } from '../../support/nats/server.ts';
import { freePort } from '../../support/network/ports.ts';
import { Child } from '../child.ts';
import { processorTime } from '../cpu-steal.ts';
import { onReplicas, withNats, withThreeNats } from '../nats.ts';
import { cpuOf } from '../processes.ts';
import { HEAP_OPTION } from '../rig.ts';
import type { BrokerCalls } from './broker/main.ts';
import type { ClientCalls } from './clients/main.ts';
import { CpuLimits } from './cpu-limits.ts';
import type { Figures, Operation, Sample } from './samples.ts';
import { figuresOf, now } from './samples.ts';
import { SpeedProbe } from './speed-probe.ts';
import type { WorkloadName } from './workloads.ts';

/** The default of `shards`. */
const SHARDS = 16;
const SAMPLE_MS = 2000;
const BALANCE_TIMEOUT_MS = 60_000;
/** Ends a run in which a result never arrives. */
const RESULT_TIMEOUT_MS = 60_000;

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
  /** The CPU limit of each broker, in cores. */
  readonly limit: number;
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
  /** The folder for the data of NATS. */
  readonly folder: string;
  /** The folder for CPU profiles of the time under the limit, one per broker. */
  readonly profile?: string | undefined;
}

/** The figures of the measured phase, and of every few seconds under the limit. */
export interface Run {
  readonly figures: Figures;
  readonly intervals: readonly Figures[];
}

interface Cluster {
  readonly brokers: readonly Child<BrokerCalls>[];
  readonly nats: readonly NatsServer[];
}

/** The processes of brokers and clients. Each run forms a new cluster in them, on new NATS servers. */
export class Testbed implements AsyncDisposable {
  private readonly options: TestbedOptions;
  private readonly limits = new CpuLimits();
  private readonly probe = new SpeedProbe();
  private readonly brokers: Child<BrokerCalls>[];
  private readonly clients = new Child<ClientCalls>('scale-out/clients/main.ts', [HEAP_OPTION]);

  /** @throws UnsupportedError if CPU limits are not permitted. */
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
      () => new Child<BrokerCalls>('scale-out/broker/main.ts'),
    );
  }

  /** Runs a load without a CPU limit, so that V8 compiles the code for it. */
  async warm(setup: Setup, ms: number): Promise<void> {
    await this.underLoad(setup, () => sleep(ms));
  }

  /** Measures a new cluster. @throws Error if an operation fails. The testbed is unusable after that. */
  async run(setup: Setup, { warmMs, settleMs, measureMs }: Phases): Promise<Run> {
    const { output, operations } = await this.underLoad(setup, async (cluster) => {
      await sleep(warmMs);
      await this.startProfiles(cluster);
      this.limits.set(setup.limit);
      const settling = await this.observe(cluster, settleMs);
      const measured = await this.observe(cluster, measureMs);
      await inTime(this.clients.call('outlast', undefined));
      this.limits.set(Infinity);
      await this.writeProfiles(cluster);
      return { settling, measured };
    });
    const figures = (samples: readonly Sample[]): Figures => figuresOf(samples, operations, setup.limit);
    const intervals = [output.settling, output.measured].flatMap((samples) =>
      samples.slice(1).map((sample, previous) => figures([samples[previous]!, sample])),
    );
    return { figures: figures(output.measured), intervals };
  }

  async [Symbol.asyncDispose](): Promise<void> {
    this.probe[Symbol.dispose]();
    this.limits[Symbol.dispose]();
    await Promise.all([this.clients, ...this.brokers].map((child) => child.end()));
  }

  /** Runs `use` while a new cluster is under load. Returns its output, and all operations of the load. */
  private underLoad<T>(
    setup: Setup,
    use: (cluster: Cluster) => Promise<T>,
  ): Promise<{ readonly output: T; readonly operations: readonly Operation[] }> {
    const { folder, checkout } = this.options;
    // The processes take turns, so that none has more compiled code than the others.
    const brokers = this.brokers.splice(0, setup.brokers);
    this.brokers.push(...brokers);
    const run = async (nats: readonly NatsServer[]) => {
      const addresses = await this.form({ brokers, nats }, setup);
      await this.clients.call('start', { ...setup, checkout, addresses });
      const output = await use({ brokers, nats });
      const operations = await inTime(this.clients.call('stop', undefined));
      await Promise.all(brokers.map((broker) => broker.call('stop', undefined)));
      return { output, operations };
    };
    return setup.replicas === 1
      ? withNats((nats) => run([nats]), { folder })
      : withThreeNats(run, { folder, maxStore: 2 ** 40 });
  }

  /** Starts the brokers, and returns their addresses when each has its share of the shards. */
  private async form({ brokers, nats }: Cluster, { redirects, spread }: Setup): Promise<string[]> {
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

  private async startProfiles({ brokers }: Cluster): Promise<void> {
    if (this.options.profile === undefined) return;
    for (const broker of brokers) await broker.call('startProfile', undefined);
  }

  private async writeProfiles({ brokers }: Cluster): Promise<void> {
    const { profile } = this.options;
    if (profile === undefined) return;
    for (const [index, broker] of brokers.entries())
      await broker.call('writeProfile', join(profile, `b${index}.cpuprofile`));
  }

  /** Takes samples at the start, at the end, and every few seconds between them. */
  private async observe(cluster: Cluster, ms: number): Promise<Sample[]> {
    const first = await this.sample(cluster);
    const samples = [first];
    const count = Math.ceil(ms / SAMPLE_MS);
    for (let index = 1; index <= count; index++) {
      await sleep(Math.max(0, first.atMs + (ms * index) / count - now()));
      samples.push(await this.sample(cluster));
    }
    return samples;
  }

  private async sample({ brokers, nats }: Cluster): Promise<Sample> {
    const statuses = await Promise.all(brokers.map((broker) => broker.call('status', undefined)));
    return {
      atMs: now(),
      brokers: statuses.map((status, index) => ({ ...status, cpuUs: cpuOf(brokers[index]!.pid) })),
      natsCpuUs: nats.reduce((sum, { pid }) => sum + cpuOf(pid!), 0),
      clientsCpuUs: cpuOf(this.clients.pid),
      probe: this.probe.read(),
      machine: processorTime(),
    };
  }
}

function inTime<T>(results: Promise<T>): Promise<T> {
  const timeout = sleep(RESULT_TIMEOUT_MS, undefined, { ref: false }).then(() => {
    throw new Error(`a result has not arrived within ${RESULT_TIMEOUT_MS / 1000} s`);
  });
  return Promise.race([results, timeout]);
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
