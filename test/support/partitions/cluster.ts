import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import type { ConnectOptions, Hub } from '../../../src/client/index.ts';
import { connect } from '../../../src/client/index.ts';
import { readCapacity } from '../../../src/wire/documents/capacity.ts';
import type { Version } from '../../release/versions.ts';
import { CURRENT, RELEASES } from '../../release/versions.ts';
import { runLog } from '../brokers/run-logs.ts';
import type { Ended } from '../brokers/serve.ts';
import { CliProcess, ServeProcess } from '../brokers/serve.ts';
import { freePort } from '../network/ports.ts';
import { NatsCluster } from './nats-cluster.ts';
import { Network } from './network.ts';
import type { Zone } from './nodes.ts';
import { ZONES } from './nodes.ts';
import type { Placement } from './placement.ts';
import { place } from './placement.ts';
import { within } from './within.ts';

/** Three for each broker: see `Mailboxes`. */
export const SHARDS = 9;
const BALANCING_MS = 60_000;

/** Options of {@link PartitionCluster.start}. */
export interface ClusterOptions {
  /** Where the brokers connect first. */
  readonly placement: Placement;
  /** Whether the NATS servers ping their routes as the manual prescribes. Default: true. */
  readonly pingsRoutes?: boolean | undefined;
}

/** Three NATS servers and three broker processes, with a proxy on every link. `CANDIDATE=0.8.0` runs a release's brokers. */
export class PartitionCluster implements AsyncDisposable {
  readonly network = new Network();
  readonly nats = new NatsCluster(this.network);
  /** A broker's log is its `stderr`. */
  readonly brokers: ServeProcess[] = [];
  /** A temporary folder. */
  readonly dir = mkdtempSync(join(tmpdir(), 'agenthub-partitions-'));
  readonly #command = [process.execPath, candidate().cli];

  /** Resolves when the shards are spread evenly. */
  static async start({ placement, pingsRoutes = true }: ClusterOptions): Promise<PartitionCluster> {
    const cluster = new PartitionCluster();
    try {
      await cluster.nats.start(pingsRoutes);
      for (const zone of ZONES) await cluster.#spawn(zone);
      await Promise.all(cluster.brokers.map((broker) => broker.ready()));
      await cluster.place(placement);
      return cluster;
    } catch (error) {
      await cluster[Symbol.asyncDispose]();
      throw error;
    }
  }

  /** Moves the brokers' connections, and waits until the shards are spread evenly. */
  async place(placement: Placement): Promise<void> {
    await place(this.network, placement);
    await within(BALANCING_MS, 'the shards were not spread', () => this.imbalances());
  }

  /** The addresses of those brokers for an agent, which tries them in this order. */
  addressOf(zones: readonly Zone[]): string {
    return zones.map((zone) => this.network.link('agents', `b${zone}`).address).join();
  }

  /** Connects an agent that knows those brokers. */
  connect(zones: readonly Zone[], options: ConnectOptions = {}): Promise<Hub> {
    return connect({ address: this.addressOf(zones), env: {}, logger: false, ...options });
  }

  /** The body of a broker's response to a path such as `/metrics`. No fault affects the request. */
  async get(zone: Zone, path: string): Promise<string> {
    const url = `http://${this.brokers[zone]!.http}${path}`;
    return (await fetch(url, { signal: AbortSignal.timeout(10_000) })).text();
  }

  /** Runs a command of the CLI against a broker. No fault affects its connection. */
  cli(zone: Zone, ...args: string[]): Promise<Ended> {
    return new CliProcess([...args, '--broker', this.brokers[zone]!.grpc], {}, this.#command).ended;
  }

  /** The shards that a broker owns. */
  async shardsOf(zone: Zone): Promise<number[]> {
    return readCapacity(await this.get(zone, '/capacity')).shards.map(({ shard }) => shard);
  }

  /** The brokers that don't own a third of the shards. */
  async imbalances(): Promise<string[]> {
    const owned = await Promise.all(ZONES.map((zone) => this.shardsOf(zone)));
    return owned.flatMap(({ length }, zone) =>
      length === SHARDS / ZONES.length ? [] : [`b${zone} owns ${length} of ${SHARDS} shards`],
    );
  }

  /** The brokers that have exited. */
  exits(): string[] {
    return this.brokers.flatMap(({ running }, zone) => (running ? [] : [`b${zone} has exited`]));
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await Promise.all(this.brokers.map((broker) => broker.end('SIGKILL')));
    await this.nats.remove();
    this.network.close();
    rmSync(this.dir, { recursive: true, force: true });
  }

  async #spawn(zone: Zone): Promise<void> {
    const name = `b${zone}` as const;
    const port = await freePort();
    await this.network.add(['agents', name], port);
    const servers = ZONES.map((server) => this.network.link(name, `n${server}`).address);
    const flags = [
      ...['--service-name', name, '--grpc-port', `${port}`, '--cluster-address', this.addressOf([zone])],
      ...['--data-log', 'jetstream', '--shards', `${SHARDS}`],
      ...['--nats-servers', servers.join(), '--nats-replicas', '3'],
    ];
    const broker = new ServeProcess(join(this.dir, name), flags, {}, this.#command);
    this.brokers.push(broker);
    runLog('schedule').write(`${name} logs to broker-${broker.pid}.log\n`);
  }
}

function candidate(): Version {
  const { CANDIDATE } = process.env;
  if (!CANDIDATE) return CURRENT;
  const found = RELEASES.find(({ version }) => version === CANDIDATE);
  if (!found) throw new Error(`CANDIDATE must be a release in tools/releases/releases.txt, not ${CANDIDATE}`);
  return found;
}
