/**
 * Brokers, a provider, and one worker process for each adapter. A worker serves two mailboxes, one of them with a default step
 * retry. Its agent has the tools `look_up` and `ask`, which runs a sub-agent. It prints each delivery and each look-up.
 */
import { once } from 'node:events';
import { createServer } from 'node:http';
import { join } from 'node:path';
import { expect } from '@jest/globals';
import type { Hub } from '../../../src/client/index.ts';
import { Admin, connect } from '../../../src/client/index.ts';
import { CliProcess } from '../brokers/serve.ts';
import { NO_TELEMETRY, pythonOf } from '../frameworks/environments.ts';
import { mockOpenAi } from '../frameworks/mock-openai.ts';
import { until } from '../inbox.ts';
import { freePort } from '../network/ports.ts';
import type { Plan } from './agent-run.ts';
import { AgentRun } from './agent-run.ts';
import type { Brokers } from './brokers.ts';

/** The grace period of the workers. */
export const GRACE_S = 20;

const UNDISTURBED = {
  result: 'main2 ends.',
  text: 'main0 ends.main1 ends.main2 ends.',
  paid: 'main0 main1 main2',
  lookUps: 2,
  attempts: 1,
  warnings: '',
};
type Summary = Record<keyof typeof UNDISTURBED, unknown>;

/** The processes that all incidents share. */
export class Site {
  readonly brokers: Brokers;
  private readonly adapters: readonly string[];
  private readonly runs = new Map<string, AgentRun>();
  /** Includes those that have exited. */
  private readonly workers: CliProcess[] = [];
  private hub!: Hub;
  private port = 0;
  private readonly provider = createServer((request, response) => {
    // Otherwise clients would still reach a provider that has stopped listening.
    response.setHeader('connection', 'close');
    mockOpenAi(({ user, tool }) => {
      const [id, agent = 'main'] = user[0]!.split(' ');
      return this.runs.get(id!)!.reply(agent, tool.length, response);
    })(request, response);
  });

  constructor(brokers: Brokers, adapters: readonly string[]) {
    this.brokers = brokers;
    this.adapters = adapters;
  }

  async start(): Promise<void> {
    this.port = await freePort();
    await Promise.all([this.brokers.start(), this.acceptConnections()]);
    this.hub = await connect({ address: this.brokers.address, env: {}, logger: false });
    await this.startWorkers();
  }

  async acceptConnections(): Promise<void> {
    await once(this.provider.listen(this.port, '127.0.0.1'), 'listening');
  }

  /** The provider still completes its running calls. */
  refuseConnections(): void {
    this.provider.close();
  }

  /** Starts one more worker for each adapter. Resolves with the earlier workers when the new ones take tasks. */
  async startWorkers(): Promise<CliProcess[]> {
    const earlier = this.workers.filter(({ running }) => running);
    this.workers.push(...this.adapters.map((adapter) => this.startWorker(adapter)));
    await this.untilReplicas(earlier.length / this.adapters.length + 1);
    return earlier;
  }

  /** Waits until each mailbox has that many workers. */
  untilReplicas(count: number): Promise<void> {
    return until(async () => {
      const failed = this.workers.slice(-this.adapters.length).find(({ running }) => !running);
      if (failed) throw new Error(`a worker has exited: ${failed.stderr}`);
      const { mailboxes } = await this.hub.call(Admin.method.listMailboxes, { prefix: 'type:' });
      return mailboxes.filter(({ workers }) => workers === count).length === 2 * this.adapters.length;
    });
  }

  /** Starts `count` runs in each mailbox. */
  run(plan: Plan, count = 1): AgentRun[] {
    const names = this.adapters.flatMap((adapter) => [adapter, `${adapter}-retry`]);
    return names.flatMap((name) =>
      Array.from({ length: count }, () => {
        const run = new AgentRun(this.hub, `type:${name}`, `${name}-${this.runs.size}`, plan);
        this.runs.set(run.id, run);
        return run;
      }),
    );
  }

  /** How often the workers have printed that event. */
  count(event: 'delivered' | 'looked up', { id }: AgentRun): number {
    return this.workers.reduce((sum, { stdout }) => sum + stdout.split(`${event} ${id};`).length - 1, 0);
  }

  /** Expects that the runs end like undisturbed ones, except for `differences`. */
  async expectEnded(runs: readonly AgentRun[], differences: Partial<Summary> = {}): Promise<void> {
    const summaries = await Promise.all(runs.map((run) => this.summaryOf(run)));
    try {
      expect(Object.fromEntries(runs.map(({ id }, index) => [id, summaries[index]]))).toEqual(
        Object.fromEntries(runs.map(({ id }) => [id, { ...UNDISTURBED, ...differences }])),
      );
    } catch (error) {
      const logs = this.workers.map(({ stderr }) => stderr.slice(-1500)).join('\n---\n');
      throw new Error(`${(error as Error).message}\n\nThe ends of the workers' logs:\n${logs}`, {
        cause: error,
      });
    }
  }

  async remove(): Promise<void> {
    await Promise.all(this.workers.map((worker) => worker.end('SIGKILL')));
    this.provider.close().closeAllConnections();
    await this.hub?.close({ graceMs: 0 });
    await this.brokers.remove();
  }

  private async summaryOf(run: AgentRun): Promise<Summary> {
    const end = await run.end();
    const result = 'outcome' in end ? end : undefined;
    const task = await this.hub.getTask(run.stream);
    return {
      result: 'outcome' in end ? end.error || end.text() : `${task?.state}: ${end.message}`,
      text: run.stream.text,
      paid: run.paid.join(' '),
      lookUps: this.count('looked up', run),
      attempts: result?.attempts,
      warnings: task?.replayWarnings.map(({ message }) => message).join(),
    };
  }

  private startWorker(adapter: string): CliProcess {
    const command =
      adapter === 'ai-sdk'
        ? [process.execPath, join(import.meta.dirname, 'typescript/main.ts')]
        : [pythonOf(adapter), '-m', 'agenthub', 'run', `with_${adapter.replace('-', '_')}:app`];
    const env = {
      ...NO_TELEMETRY,
      AGENTHUB_BROKER_ADDR: this.brokers.address,
      OPENAI_BASE_URL: `http://127.0.0.1:${this.port}/v1`,
      PYTHONPATH: join(import.meta.dirname, 'python'),
      MAILBOX: `type:${adapter}`,
      GRACE_S: `${GRACE_S}`,
    };
    return new CliProcess([], env, command);
  }
}
