import { join } from 'node:path';
import type * as Sdk from '../../../../src/client/index.ts';
import { serveCalls } from '../../child.ts';
import type { Plan } from '../../streams/chats.ts';
import type { Workload, WorkloadName } from '../workloads.ts';
import { CLIENTS_PER_BROKER, WORKLOADS } from '../workloads.ts';

/** So high that the slots of the workers are not the limit. */
const CONCURRENCY = 1000;

/** The clients of a cluster. */
interface Clients {
  /** The source tree whose SDK is used. */
  readonly checkout: string;
  readonly addresses: readonly string[];
  readonly workload: WorkloadName;
}

let workload: Workload;
let workers: Sdk.Hub[];
let webServers: Sdk.Hub[];

/** The web servers and the workers of a cluster, each with its own connection. */
const calls = {
  /** Connects the clients evenly to the brokers, as a load balancer does. */
  async connect(clients: Clients): Promise<void> {
    workload = WORKLOADS[clients.workload];
    workers = await connectAll(clients, CLIENTS_PER_BROKER.workers, (index) => `worker-${index}`);
    const handlers = Object.entries(workload.handlers);
    for (const [index, hub] of workers.entries()) {
      const [capability, handler] = handlers[index % handlers.length]!;
      await hub.work({ capability }, handler, { concurrency: CONCURRENCY });
    }
    webServers = await connectAll(clients, CLIENTS_PER_BROKER.webServers, () => 'web');
  },
  run: (plan: Plan) => workload.run((user) => webServers[user % webServers.length]!, plan),
  async close(): Promise<void> {
    await Promise.all([...webServers, ...workers].map((hub) => hub.close()));
  },
};

async function connectAll(
  { checkout, addresses }: Clients,
  perBroker: number,
  agentOf: (index: number) => string,
): Promise<Sdk.Hub[]> {
  const { connect } = (await import(join(checkout, 'src/client/index.ts'))) as typeof Sdk;
  const all = addresses.flatMap((address) => Array<string>(perBroker).fill(address));
  return Promise.all(all.map((address, index) => connect({ address, agent: agentOf(index), env: {} })));
}

/** The functions that this process offers. */
export type ClientCalls = typeof calls;

serveCalls(calls);
