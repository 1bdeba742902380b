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
import type { Phases } from '../streams/loads.ts';
import { inTime, planOf } from '../streams/loads.ts';
import { nowMs, sleepUntil } from '../streams/tokens.ts';
import type { BrokerCalls } from './broker/main.ts';
import type { ClientCalls } from './clients/main.ts';
import { CpuLimits } from './cpu-limits.ts';
import type { Figures, Sample } from './samples.ts';
import { figuresOf } from './samples.ts';
import type { WorkloadName } from './workloads.ts';

/** The default of `shards`. */
const SHARDS = 16;
const BALANCE_TIMEOUT_MS = 60_000;
/** A short load. Most code runs only once in a turn, so short turns compile it sooner. */
const WARM_UP: Phases = { rampMs: 500, warmMs: 0, measureMs: 0 };
/** The users per broker of the load that makes a new cluster open its storage, and of those that compile its code. */
const WARM_USERS = { first: 8, later: 64 };

/** A cluster, and the work of its clients. */
export interface Setup {
  readonly brokers: number;
  readonly workload: WorkloadName;
  readonly replicas: 1 | 3;
  /** The CPU limit of each broker, in cores. */
  readonly limit: number;
}

/** Measures so many concurrent users. The brokers have no limit while the users begin, and while they end. */
export type Measure = (users: number, phases: Phases) => Promise<Figures>;

/** Options of a {@link Testbed}. */
export interface TestbedOptions {
  /** The source tree of the brokers and the SDK. */
  readonly checkout: string;
  /** The size of the largest cluster. */
  readonly brokers: number;
  /** The folder for the data of NATS. */
  readonly folder: string;
  /** The folder for CPU profiles of the last load, one per broker. */
  readonly profile?: string | undefined;
}

interface Cluster {
  readonly brokers: readonly Child<BrokerCalls>[];
  readonly nats: readonly NatsServer[];
}

/** The processes of brokers and clients. Each run forms a new cluster in them, on new NATS servers. */
export class Testbed implements AsyncDisposable {
  private readonly options: TestbedOptions;
  private readonly limits = new CpuLimits();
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

  /**
   * Runs `use` with a new cluster, which has had short loads without a limit: one, or as many as fit into `warmMs`.
   *
   * @throws Error if an operation fails. The testbed is unusable after that.
   */
  withCluster<T>(setup: Setup, use: (measure: Measure) => Promise<T>, warmMs = 0): Promise<T> {
    const { folder, checkout } = this.options;
    // The processes take turns, so that none has more compiled code than the others.
    const brokers = this.brokers.splice(0, setup.brokers);
    this.brokers.push(...brokers);
    const run = async (nats: readonly NatsServer[]): Promise<T> => {
      const addresses = await this.form({ brokers, nats });
      await this.clients.call('connect', { checkout, addresses, workload: setup.workload });
      await this.warm(setup, warmMs);
      const output = await use((users, phases) =>
        this.measure({ brokers, nats }, setup.limit, users, phases),
      );
      await this.clients.call('close', undefined);
      await Promise.all(brokers.map((broker) => broker.call('stop', undefined)));
      return output;
    };
    return setup.replicas === 1
      ? withNats((nats) => run([nats]), { folder })
      : withThreeNats(run, { folder, maxStore: 2 ** 40 });
  }

  async [Symbol.asyncDispose](): Promise<void> {
    this.limits[Symbol.dispose]();
    await Promise.all([this.clients, ...this.brokers].map((child) => child.end()));
  }

  private async warm({ brokers }: Setup, ms: number): Promise<void> {
    const untilMs = nowMs() + ms;
    const run = (users: number): Promise<unknown> =>
      inTime(this.clients.call('run', planOf(brokers * users, WARM_UP)));
    await run(WARM_USERS.first);
    while (nowMs() < untilMs) await run(WARM_USERS.later);
  }

  private async measure(cluster: Cluster, limit: number, users: number, phases: Phases): Promise<Figures> {
    const plan = planOf(users, phases);
    const observe = async (): Promise<[Sample, Sample]> => {
      await this.startProfiles(cluster);
      await sleepUntil(plan.startedMs);
      this.limits.set(limit);
      await sleepUntil(plan.fromMs);
      const first = this.sample(cluster);
      await sleepUntil(plan.toMs);
      const last = this.sample(cluster);
      await sleepUntil(plan.endMs);
      this.limits.set(Infinity);
      await this.writeProfiles(cluster);
      return [first, last];
    };
    const [work, samples] = await Promise.all([inTime(this.clients.call('run', plan)), observe()]);
    const statuses = await Promise.all(cluster.brokers.map((broker) => broker.call('status', undefined)));
    const warnings = [...new Set(statuses.flatMap((status) => status.warnings))];
    return { users, ...figuresOf(samples, work, limit), warnings };
  }

  /** Starts the brokers, and returns their addresses when each has its share of the shards. */
  private async form({ brokers, nats }: Cluster): Promise<string[]> {
    const { checkout, folder } = this.options;
    const starting = brokers.map(async (broker, index) => {
      const port = await freePort();
      const address = `127.0.0.1:${port}`;
      const flags = {
        ...onReplicas(nats),
        'cluster-address': address,
        'service-name': `b${index}`,
        'grpc-port': `${port}`,
        'http-port': '0',
        'stop-deadline-ms': '0',
      };
      await broker.call('start', { checkout, flags });
      return address;
    });
    const addresses = await Promise.all(starting);
    // One broker gets no partitions: they would only slow it down, and so improve the ratios.
    if (brokers.length > 1) {
      const file = join(folder, 'rules.yaml');
      writeFileSync(file, "rules: [{ taskTypes: '*', pool: default, spread: auto }]");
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

  private sample({ brokers, nats }: Cluster): Sample {
    return {
      atMs: nowMs(),
      brokersCpuUs: brokers.map(({ pid }) => cpuOf(pid)),
      natsCpuUs: nats.reduce((sum, { pid }) => sum + cpuOf(pid!), 0),
      clientsCpuUs: cpuOf(this.clients.pid),
      machine: processorTime(),
    };
  }
}

async function untilBalanced(brokers: readonly Child<BrokerCalls>[]): Promise<void> {
  for (const deadline = performance.now() + BALANCE_TIMEOUT_MS; ; await sleep(100)) {
    const statuses = await Promise.all(brokers.map((broker) => broker.call('status', undefined)));
    const counts = statuses.map(({ shards }) => shards);
    const served = counts.reduce((sum, count) => sum + count, 0);
    if (served === SHARDS && Math.max(...counts) - Math.min(...counts) <= 1) return;
    if (performance.now() > deadline)
      throw new Error(
        `the brokers have not divided ${SHARDS} shards evenly: they serve ${counts.join(', ')}`,
      );
  }
}
