import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import type * as Sdk from '../../../../src/client/index.ts';
import { serveCalls } from '../../child.ts';
import type { Operation } from '../samples.ts';
import { now } from '../samples.ts';
import type { Workload, WorkloadName } from '../workloads.ts';
import { CLIENTS_PER_BROKER, operationId, TOOLS, usersPerBroker, WORKLOADS } from '../workloads.ts';

/** The names are fixed, because a name determines its shard. */
const CAPABILITIES = ['summarize', 'translate', 'classify', 'extract', 'review', 'search', 'plan', 'draft'];
/** Users start one after the other during this time. Otherwise their operations would end in waves. */
const RAMP_MS = 1500;

/** The workers of a capability have this many slots for each of its users, so that slots are not the limit. */
const SLOTS_PER_USER = 2;
const POLL_MS = 20;

/** A load on a cluster. */
export interface Load {
  /** The source tree whose SDK is used. */
  readonly checkout: string;
  readonly addresses: readonly string[];
  readonly workload: WorkloadName;
  readonly capabilities: number;
  /** The CPU limit of each broker, in cores. */
  readonly limit: number;
}

/** The web servers and the workers of a cluster, each with its own connection. */
class Clients {
  private readonly hubs: Sdk.Hub[] = [];
  private readonly operations: Operation[] = [];
  /** When the current operation of each user has started. */
  private readonly startedAtMs: number[] = [];
  private users: Promise<void>[] = [];
  private count = 0;
  private isStopping = false;
  private failure: Error | undefined;

  /** Connects the clients evenly to the brokers, as a load balancer does, and starts the users. */
  async start(load: Load): Promise<void> {
    const workload: Workload = WORKLOADS[load.workload];
    const capabilities = CAPABILITIES.slice(0, load.capabilities);
    const served = workload.toolHandler === undefined ? capabilities : [...capabilities, TOOLS];
    const brokers = load.addresses.length;
    const users = usersPerBroker(load.workload, brokers, load.limit) * brokers;
    const workersPerBroker = Math.max(CLIENTS_PER_BROKER.workers, served.length);
    const workers = await this.connect(load, workersPerBroker, (index) => `worker-${index}`);
    const concurrency = Math.ceil(
      (SLOTS_PER_USER * users * served.length) / (capabilities.length * workers.length),
    );
    for (const [index, hub] of workers.entries()) {
      const capability = served[index % served.length]!;
      const handler = capability === TOOLS ? workload.toolHandler! : workload.handler;
      await hub.work({ capability }, handler, { concurrency });
    }
    const webServers = await this.connect(load, CLIENTS_PER_BROKER.webServers, () => 'web');
    this.users = Array.from({ length: users }, async (_, user) => {
      const hub = webServers[user % webServers.length]!;
      const capability = capabilities[Math.floor(user / webServers.length) % capabilities.length]!;
      await sleep((user / users) * RAMP_MS);
      await this.repeat(user, (id) => workload.run(hub, capability, id));
    });
  }

  /** Keeps up the load until the operations that are now in flight have ended. @throws the first failure. */
  async outlast(): Promise<void> {
    const fromMs = now();
    while (this.failure === undefined && this.startedAtMs.some((atMs) => atMs <= fromMs))
      await sleep(POLL_MS);
    if (this.failure !== undefined) throw this.failure;
  }

  /** Waits for the operations in flight, disconnects, and returns all operations. @throws the first failure. */
  async stop(): Promise<Operation[]> {
    this.isStopping = true;
    await Promise.all(this.users);
    await Promise.all(this.hubs.map((hub) => hub.close()));
    if (this.failure !== undefined) throw this.failure;
    return this.operations;
  }

  private async connect(
    { checkout, addresses }: Load,
    perBroker: number,
    agentOf: (index: number) => string,
  ): Promise<Sdk.Hub[]> {
    const { connect } = (await import(join(checkout, 'src/client/index.ts'))) as typeof Sdk;
    const connecting = addresses
      .flatMap((address) => Array.from({ length: perBroker }, () => address))
      .map((address, index) => connect({ address, agent: agentOf(index), env: {} }));
    const hubs = await Promise.all(connecting);
    this.hubs.push(...hubs);
    return hubs;
  }

  private async repeat(user: number, run: (id: string) => Promise<void>): Promise<void> {
    try {
      while (!this.isStopping) {
        const fromMs = now();
        this.startedAtMs[user] = fromMs;
        await run(operationId(++this.count));
        this.operations.push({ fromMs, toMs: now() });
      }
    } catch (error) {
      this.failure ??= error as Error;
    }
  }
}

let clients = new Clients();

const calls = {
  start(load: Load): Promise<void> {
    clients = new Clients();
    return clients.start(load);
  },
  outlast: () => clients.outlast(),
  stop: () => clients.stop(),
};

/** The functions that this process offers. */
export type ClientCalls = typeof calls;

serveCalls(calls);
