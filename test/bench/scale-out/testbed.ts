import { join } from 'node:path';
import { Child } from '../child.ts';
import { processorTime } from '../cpu-steal.ts';
import { cpuOf } from '../processes.ts';
import { HEAP_OPTION } from '../rig.ts';
import type { Phases } from '../streams/loads.ts';
import { inTime, planOf } from '../streams/loads.ts';
import { nowMs, sleepUntil } from '../streams/tokens.ts';
import type { BrokerProcessOptions, Cluster, ClusterSize } from './broker-processes.ts';
import { BrokerProcesses } from './broker-processes.ts';
import type { ClientCalls } from './clients/main.ts';
import type { Figures, Sample } from './samples.ts';
import { figuresOf } from './samples.ts';
import type { WorkloadName } from './workloads.ts';

/** A short load. Most code runs only once in a turn, so short turns compile it sooner. */
const WARM_UP: Phases = { rampMs: 500, warmMs: 0, measureMs: 0 };
/** The users per broker of the load that makes a new cluster open its storage, and of those that compile its code. */
const WARM_USERS = { first: 8, later: 64 };

/** A cluster, and the work of its clients. */
export interface Setup extends ClusterSize {
  readonly workload: WorkloadName;
  /** The CPU limit of each broker, in cores. */
  readonly limit: number;
}

/** Measures so many concurrent users. The brokers have no limit while the users begin, and while they end. */
export type Measure = (users: number, phases: Phases) => Promise<Figures>;

/** Options of a {@link Testbed}. The clients use the SDK of `checkout`. */
export interface TestbedOptions extends BrokerProcessOptions {
  /** The folder for CPU profiles of the last load, one per broker. */
  readonly profile?: string | undefined;
}

/** The processes of brokers and clients. Each run forms a new cluster in them, on new NATS servers. */
export class Testbed implements AsyncDisposable {
  private readonly options: TestbedOptions;
  private readonly processes: BrokerProcesses;
  private readonly clients = new Child<ClientCalls>('scale-out/clients/main.ts', [HEAP_OPTION]);

  /** @throws UnsupportedError if CPU limits are not permitted. */
  static async start(options: TestbedOptions): Promise<Testbed> {
    return new Testbed(options, await BrokerProcesses.start(options));
  }

  private constructor(options: TestbedOptions, processes: BrokerProcesses) {
    this.options = options;
    this.processes = processes;
  }

  /**
   * Runs `use` with a new cluster, which has had short loads without a limit: one, or as many as fit into `warmMs`.
   *
   * @throws Error if an operation fails. The testbed is unusable after that.
   */
  withCluster<T>(setup: Setup, use: (measure: Measure) => Promise<T>, warmMs = 0): Promise<T> {
    const { checkout } = this.options;
    return this.processes.withCluster(setup, async (cluster) => {
      await this.clients.call('connect', {
        checkout,
        addresses: cluster.addresses,
        workload: setup.workload,
      });
      await this.warm(setup, warmMs);
      const output = await use((users, phases) => this.measure(cluster, setup.limit, users, phases));
      await this.clients.call('close', undefined);
      return output;
    });
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await Promise.all([this.processes[Symbol.asyncDispose](), this.clients.end()]);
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
      this.processes.limits.set(limit);
      await sleepUntil(plan.fromMs);
      const first = this.sample(cluster);
      await sleepUntil(plan.toMs);
      const last = this.sample(cluster);
      await sleepUntil(plan.endMs);
      this.processes.limits.set(Infinity);
      await this.writeProfiles(cluster);
      return [first, last];
    };
    const [work, samples] = await Promise.all([inTime(this.clients.call('run', plan)), observe()]);
    const statuses = await Promise.all(cluster.brokers.map((broker) => broker.call('status', undefined)));
    const warnings = [...new Set(statuses.flatMap((status) => status.warnings))];
    return { users, ...figuresOf(samples, work, limit), warnings };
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
