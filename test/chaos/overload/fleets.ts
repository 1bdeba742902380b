import { join } from 'node:path';
import { programOf } from '../../bench/many-agents/build.ts';
import type { Version } from '../../release/versions.ts';
import { CliProcess } from '../../support/brokers/serve.ts';
import type { AgentsOptions } from './protocol.ts';
import { Line } from './protocol.ts';
import type { SlowCluster } from './slow-cluster.ts';

/** A process of agents that each have a connection, and send each other requests. */
export abstract class Fleet extends CliProcess {
  /** Aborted long tasks, failed requests and wrong answers. */
  get problems(): string[] {
    return this.running ? this.linesAfter(Line.problem) : [`the agents have exited: ${this.stderr}`];
  }

  /** Begins a round. Returns a check of whether each agent has got the answer to a request that it has sent since. */
  abstract nextRound(): () => boolean;

  /** The rest of each complete line that has this beginning. */
  protected linesAfter(beginning: string): string[] {
    const lines = this.stdout.split('\n').slice(0, -1);
    return lines.filter((line) => line.startsWith(beginning)).map((line) => line.slice(beginning.length));
  }
}

/** Agents with the TypeScript SDK of a version. Each also holds a long task. */
export class TypeScriptFleet extends Fleet {
  #round = 0;

  constructor(cluster: SlowCluster, version: Version, agents: Pick<AgentsOptions, 'names' | 'recipients'>) {
    const options: AgentsOptions = { sdk: version.sdk, addresses: cluster.addresses, ...agents };
    const command = [process.execPath, join(import.meta.dirname, 'agents/main.ts')];
    super([JSON.stringify(options)], cluster.clientEnv, command);
  }

  /** The name of an agent, for each time that it has started its long task. */
  get starts(): string[] {
    return this.linesAfter(Line.started);
  }

  nextRound(): () => boolean {
    const line = Line.answered(++this.#round);
    this.signal('SIGUSR2');
    return () => this.stdout.includes(line);
  }
}

/** Agents with the Go SDK: the load program of the benchmarks, which exits after a failed request or a wrong answer. */
export class GoFleet extends Fleet {
  /** The first call builds the program in `folder`, which must outlast all later calls. */
  static async start(cluster: SlowCluster, agents: number, folder: string): Promise<GoFleet> {
    // In each load, every agent sends requests, and the load ends when all of them are answered.
    const loads = Array.from({ length: 600 }, () => ({ inFlight: 3 * agents, measureMs: 1000 }));
    const { addresses } = cluster;
    const options = { system: 'agenthub', addresses, agents, concurrency: 10, size: 256, loads };
    return new GoFleet([JSON.stringify(options)], cluster.clientEnv, [await programOf(folder)]);
  }

  nextRound(): () => boolean {
    const begun = this.linesAfter('ramped').length;
    return () => this.linesAfter('drained').length > begun;
  }
}
