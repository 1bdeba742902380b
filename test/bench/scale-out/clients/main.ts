import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import type * as Sdk from '../../../../src/client/index.ts';
import { serveCalls } from '../../child.ts';
import type { Workload, WorkloadName } from '../workloads.ts';
import { CLIENTS_PER_BROKER, operationId, TOOLS, WORKLOADS } from '../workloads.ts';

/** The names are fixed, because a name determines its shard. */
const CAPABILITIES = ['summarize', 'translate', 'classify', 'extract', 'review', 'search', 'plan', 'draft'];
/** Users start one after the other during this time. Otherwise their operations would end in waves. */
const RAMP_MS = 1500;

/** A load on a cluster. */
export interface Load {
  /** The source tree whose SDK is used. */
  readonly checkout: string;
  readonly addresses: readonly string[];
  readonly workload: WorkloadName;
  readonly capabilities: number;
}

/** The process of all web servers and workers. Each has its own connection. */
let hubs: Sdk.Hub[] = [];
let users: Promise<void>[] = [];
let isRunning = false;
let started = 0;
let completed = 0;
let failure: unknown;

async function user(hub: Sdk.Hub, { run }: Workload, capability: string, delayMs: number): Promise<void> {
  await sleep(delayMs);
  try {
    for (; isRunning; completed++) await run(hub, capability, operationId(++started));
  } catch (error) {
    failure ??= error;
  }
}

const calls = {
  /** Connects the clients evenly to the brokers, as a load balancer does, and starts the users. */
  async start({ checkout, addresses, workload: name, capabilities: count }: Load): Promise<void> {
    const { connect } = (await import(join(checkout, 'src/client/index.ts'))) as typeof Sdk;
    const workload: Workload = WORKLOADS[name];
    const capabilities = CAPABILITIES.slice(0, count);
    const served = workload.toolHandler === undefined ? capabilities : [...capabilities, TOOLS];
    const inFlight = workload.inFlight * addresses.length;
    const connectAll = async (perBroker: number, agent: (index: number) => string): Promise<Sdk.Hub[]> => {
      const connecting = addresses
        .flatMap((address) => Array.from({ length: perBroker }, () => address))
        .map((address, index) => connect({ address, agent: agent(index), env: {} }));
      const connected = await Promise.all(connecting);
      hubs.push(...connected);
      return connected;
    };
    const workersPerBroker = Math.max(CLIENTS_PER_BROKER.workers, served.length);
    const workers = await connectAll(workersPerBroker, (index) => `worker-${index}`);
    for (const [index, hub] of workers.entries()) {
      const capability = served[index % served.length]!;
      const handler = capability === TOOLS ? workload.toolHandler! : workload.handler;
      await hub.work({ capability }, handler, { concurrency: CLIENTS_PER_BROKER.slotsPerWorker });
    }
    const webServers = await connectAll(CLIENTS_PER_BROKER.webServers, () => 'web');
    isRunning = true;
    users = Array.from({ length: inFlight }, (_, index) => {
      const hub = webServers[index % webServers.length]!;
      const capability = capabilities[Math.floor(index / webServers.length) % capabilities.length]!;
      return user(hub, workload, capability, (index / inFlight) * RAMP_MS);
    });
  },
  /** The operations that have completed so far. @throws the error of the first one that has failed. */
  completed(): number {
    if (failure !== undefined) throw failure as Error;
    return completed;
  },
  /** Waits for the operations in flight, and disconnects. @throws the error of the first one that has failed. */
  async stop(): Promise<void> {
    isRunning = false;
    await Promise.all(users);
    await Promise.all(hubs.map((hub) => hub.close()));
    hubs = [];
    calls.completed();
  },
};

/** The functions that this process offers. */
export type ClientCalls = typeof calls;

serveCalls(calls);
