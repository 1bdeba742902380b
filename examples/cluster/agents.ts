/** Named agents that send each other tasks, and count what becomes of each task. */
import { randomInt, randomUUID } from 'node:crypto';
import { setTimeout as sleep } from 'node:timers/promises';
import type { Hub } from '../../src/client/index.ts';
import { connect } from '../../src/client/index.ts';

/** Each name is a mailbox, and its hash selects a shard. These names cover the 16 shards. */
export const NAMES = 'ada alan amir ben chen elena farid hana ivan kai maya nina olga omar sam wei'.split(
  ' ',
);
/** A task without an answer after this time counts as lost. */
export const ANSWER_TIMEOUT_MS = 30_000;
const SEND_EVERY_MS = 400;
const MAX_WORK_MS = 2000;

/** The agents of {@link NAMES}. Every sent task is answered, waiting or lost. */
export class Agents implements AsyncDisposable {
  sent = 0;
  /** Tasks whose senders have received the right answer. */
  answered = 0;
  /** Tasks that have failed, got a wrong answer, or got no answer in time. */
  lost = 0;
  /** What has happened to the last lost task. */
  lastLoss = '';
  private readonly hubs = new Map<string, Hub>();
  private readonly requests = new Set<Promise<void>>();
  private timer: NodeJS.Timeout | undefined;

  get waiting(): number {
    return this.sent - this.answered - this.lost;
  }

  /** Connects the agents, and lets them send. `address` lists all brokers, so that a connection can fail over. */
  async start(address: string, timeoutMs = ANSWER_TIMEOUT_MS): Promise<void> {
    for (const agent of NAMES) {
      // Each agent has its own connection, as it would in its own program.
      const hub = await connect({ address, agent, env: {}, logger: false });
      this.hubs.set(agent, hub);
      await hub.work(
        agent,
        async (task, { signal }) => {
          await sleep(randomInt(MAX_WORK_MS), undefined, { signal }); // a model call
          return `${agent} has read ${task.text()}`;
        },
        { concurrency: 100 },
      );
    }
    this.timer = setInterval(() => {
      for (const [from, hub] of this.hubs) {
        const others = NAMES.filter((name) => name !== from);
        const request = this.ask(hub, others[randomInt(others.length)]!, timeoutMs);
        this.requests.add(request);
        void request.then(() => this.requests.delete(request));
      }
    }, SEND_EVERY_MS);
  }

  /** Stops sending, and resolves when no task is waiting. */
  async finish(): Promise<void> {
    clearInterval(this.timer);
    await Promise.all(this.requests);
  }

  async [Symbol.asyncDispose](): Promise<void> {
    clearInterval(this.timer);
    await Promise.all([...this.hubs.values()].map((hub) => hub.close({ graceMs: 0 })));
  }

  /** Sends one task, and never sends it again: only the SDK and the brokers recover from a fault. */
  private async ask(hub: Hub, to: string, timeoutMs: number): Promise<void> {
    const note = `note ${randomUUID()}`;
    this.sent++;
    try {
      const answer = (await hub.request({ to, payload: note }, { timeoutMs })).text();
      if (answer !== `${to} has read ${note}`) throw new Error(`wrong answer from ${to}: ${answer}`);
      this.answered++;
    } catch (error) {
      this.lost++;
      this.lastLoss = (error as Error).message;
    }
  }
}
