import { execFile } from 'node:child_process';
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { promisify } from 'node:util';
import type { NatsServer } from '../../support/nats/server.ts';
import { freePort } from '../../support/network/ports.ts';
import { Child } from '../child.ts';
import { onReplicas, withNats, withThreeNats } from '../nats.ts';
import type { BrokerCalls } from './broker/main.ts';
import { CpuLimits } from './cpu-limits.ts';

/** The default of `shards`. */
const SHARDS = 16;
const BALANCE_TIMEOUT_MS = 60_000;

/** The size of a cluster. */
export interface ClusterSize {
  readonly brokers: number;
  readonly replicas: 1 | 3;
  /** The partitions of each capability. Default: one for each shard. */
  readonly partitions?: number | undefined;
}

/** A running cluster. */
export interface Cluster {
  readonly brokers: readonly Child<BrokerCalls>[];
  readonly addresses: readonly string[];
  readonly nats: readonly NatsServer[];
}

/** Options of {@link BrokerProcesses}. */
export interface BrokerProcessOptions {
  /** The source tree of the brokers. */
  readonly checkout: string;
  /** The size of the largest cluster. */
  readonly brokers: number;
  /** The folder for the data of NATS. */
  readonly folder: string;
}

/** Processes for brokers, each with a CPU limit. Each run forms a new cluster in them, on new NATS servers. */
export class BrokerProcesses implements AsyncDisposable {
  readonly limits = new CpuLimits();
  private readonly options: BrokerProcessOptions;
  private readonly brokers: Child<BrokerCalls>[];

  /** @throws UnsupportedError if CPU limits are not permitted. */
  static async start(options: BrokerProcessOptions): Promise<BrokerProcesses> {
    const processes = new BrokerProcesses(options);
    try {
      for (const { pid } of processes.brokers) processes.limits.add(pid);
      return processes;
    } catch (error) {
      await processes[Symbol.asyncDispose]();
      throw error;
    }
  }

  private constructor(options: BrokerProcessOptions) {
    this.options = options;
    this.brokers = Array.from(
      { length: options.brokers },
      () => new Child<BrokerCalls>('scale-out/broker/main.ts'),
    );
  }

  /** Runs `use` with a new cluster. If `use` fails, the processes are unusable. */
  withCluster<T>(size: ClusterSize, use: (cluster: Cluster) => Promise<T>): Promise<T> {
    const { folder } = this.options;
    // The processes take turns, so that none has more compiled code than the others.
    const brokers = this.brokers.splice(0, size.brokers);
    this.brokers.push(...brokers);
    const run = async (nats: readonly NatsServer[]): Promise<T> => {
      const addresses = await this.form(brokers, nats, size.partitions ?? 'auto');
      const output = await use({ brokers, addresses, nats });
      await Promise.all(brokers.map((broker) => broker.call('stop', undefined)));
      return output;
    };
    return size.replicas === 1
      ? withNats((nats) => run([nats]), { folder })
      : withThreeNats(run, { folder, maxStore: 2 ** 40 });
  }

  async [Symbol.asyncDispose](): Promise<void> {
    this.limits[Symbol.dispose]();
    await Promise.all(this.brokers.map((child) => child.end()));
  }

  /** Starts the brokers, and returns their addresses when each has its share of the shards. */
  private async form(
    brokers: readonly Child<BrokerCalls>[],
    nats: readonly NatsServer[],
    partitions: number | 'auto',
  ): Promise<string[]> {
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
      writeFileSync(file, `rules: [{ taskTypes: '*', pool: default, spread: ${partitions} }]`);
      const args = ['--broker', addresses[0]!, 'placement', 'set', file];
      await promisify(execFile)(join(checkout, 'agenthub'), args);
    }
    await untilBalanced(brokers);
    return addresses;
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
