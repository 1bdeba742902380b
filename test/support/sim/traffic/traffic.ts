import type { Clock } from '../../../../src/std/clock.ts';
import type { TaskFields } from '../../../../src/wire/native/tasks/task.ts';
import type { SeededRandom } from '../../random.ts';
import type { GeneratedTask, Subscription, ClientBehavior } from './client.ts';
import { KeyTraffic } from './key-traffic.ts';
import type { Ledger, TaskHistory } from '../checkers/ledger.ts';

const AGENTS = ['ann', 'bob', 'cid', 'dee'];
/** An agent whose workers accept only some types, so that its tasks overtake each other. */
export const FILTERED_AGENT = 'dee';
export const CAPABILITIES: readonly string[] = ['ocr', 'sum'];
const REQUESTERS = ['eve', 'fay'];

export const REPLIES: readonly string[] = REQUESTERS.map((agent) => `reply:${agent}`);
export const MAILBOXES: readonly string[] = [...AGENTS, ...CAPABILITIES.map((type) => `type:${type}`)];

const EVERY_SECOND = { cron: '* * * * * *', timeZone: '' };

/** Whether the id is that of a task from {@link Traffic}. Other ids belong to a workload, or were assigned by a broker. */
export function isTrafficId(id: string): boolean {
  return id.startsWith('t') || /^[\da-f]{16}-\w+~p/.test(id);
}

/** The parameters from which a {@link Traffic} is generated. */
export interface TrafficOptions {
  readonly clock: Clock;
  readonly random: SeededRandom;
  readonly ledger: Ledger;
  /** How many times slower everything is than in the single-broker simulation. */
  readonly slowdown: number;
  /** Whether tasks are large, and no client works on them. */
  readonly fullLogs?: boolean;
  /** Whether some tasks repeat. */
  readonly repeats?: boolean;
  /** Whether many tasks are broadcasts. */
  readonly slices?: boolean | undefined;
  /** Whether most tasks have keys. */
  readonly keys?: boolean | undefined;
  /** Whether most payloads, results and streams are large enough to be offloaded. */
  readonly offloading?: boolean | undefined;
}

/** Draws the behaviour of clients, and the tasks that they publish. */
export class Traffic {
  private readonly options: TrafficOptions;
  private readonly keys: KeyTraffic | undefined;
  private tasks = 0;
  /** The ids of streaming tasks. A second publish after a change of the rules could create a second stream. */
  private readonly publishedOnce = new Set<string>();

  constructor(options: TrafficOptions) {
    this.options = options;
    if (options.keys) this.keys = new KeyTraffic(options.random);
    options.ledger.unordered.add(FILTERED_AGENT);
  }

  /** A new task, or one that was published before. */
  generateTask(): GeneratedTask {
    const { random, clock, slowdown } = this.options;
    const nonce = `n${++this.tasks}`;
    const now = clock.now();
    const large = random.chance(this.options.fullLogs ? 0.7 : 0.1);
    const padding = large ? random.below(2000) : random.below(60);
    const filler =
      this.options.offloading && random.chance(0.8) ? random.token(8).repeat(64 + random.below(128)) : '';
    const payload = `${nonce} ${'.'.repeat(padding)}${filler}`;
    const known = random.chance(0.1) ? this.pick() : undefined;
    // The runs of a task that repeats are published by brokers alone.
    if (
      known &&
      isTrafficId(known.id) &&
      !known.copy &&
      !known.fields.repeat &&
      !known.id.includes('@') &&
      !this.publishedOnce.has(known.id)
    )
      return { fields: { ...known.fields, payload }, nonce };
    const isBroadcast = random.chance(this.options.slices ? 0.2 : 0.04);
    const named = isBroadcast || random.chance(0.95);
    const plain: TaskFields = {
      id: named ? `t${this.tasks}` : '',
      to: isBroadcast ? '*' : this.one(MAILBOXES),
      type: random.chance(0.2) ? '' : this.one(CAPABILITIES),
      requester: named && random.chance(0.6) ? this.one(REQUESTERS) : '',
      priority: random.chance(0.7) ? 0 : 1 + random.below(5),
      deadlineMs: random.chance(0.1) ? Math.ceil(now + random.below(300 * slowdown)) : 0,
      notBeforeMs: random.chance(0.08) ? Math.ceil(now + random.below(150 * slowdown)) : 0,
      maxAttempts: random.chance(0.3) ? 1 + random.below(3) : 0,
      backoffMs: random.chance(0.3) ? 1 + random.below(40) : 0,
      maxRunMs: random.chance(0.1) ? (5 + random.below(60)) * slowdown : 0,
      contentType: '',
      headers: undefined,
      contextId: '',
      payload,
      delayMs: 0,
      ttlMs: 0,
      keepResult: this.tasks % 3 === 0,
    };
    const fields = this.keys && named && !isBroadcast ? this.keys.addKeys(plain) : plain;
    if (this.options.repeats && named && !isBroadcast && this.tasks % 16 === 0)
      return { fields: { ...fields, deadlineMs: 0, notBeforeMs: 0, repeat: EVERY_SECOND }, nonce };
    // Half of the tasks with an absolute time also have a relative one, which takes precedence.
    const delayMs = fields.notBeforeMs % 2 === 1 ? Math.ceil((fields.notBeforeMs - now) / 2) : 0;
    const ttlMs = fields.deadlineMs % 2 === 1 ? Math.ceil((fields.deadlineMs - now) / 2) : 0;
    return { fields: { ...fields, delayMs, ttlMs }, nonce };
  }

  /** A new task with an id for one mailbox, which is never published again. */
  generateStreamingTask(): GeneratedTask {
    const { random } = this.options;
    const { fields, nonce } = this.generateTask();
    const id = `ts${this.tasks}`;
    this.publishedOnce.add(id);
    const retain = random.chance(0.5);
    // Placement rules move only the tasks of capabilities.
    const to = random.chance(0.5) ? `type:${this.one(CAPABILITIES)}` : this.one(MAILBOXES);
    return { fields: { ...fields, id, to, retain, repeat: undefined }, nonce };
  }

  /** A recent task, to ask about it. */
  pick(): TaskHistory | undefined {
    const { histories } = this.options.ledger;
    let skip = this.options.random.below(Math.min(histories.size, 40));
    for (const history of [...histories.values()].slice(-40)) {
      if (skip-- === 0) return history.id === '' ? undefined : history;
    }
    return undefined;
  }

  drawBehavior(): ClientBehavior {
    const { random, slowdown, fullLogs } = this.options;
    const subscriptions: Subscription[] = [];
    for (const mailbox of fullLogs ? [] : [...MAILBOXES, ...REPLIES]) {
      if (random.chance(0.5)) subscriptions.push(this.subscription(mailbox));
    }
    return {
      subscriptions,
      actMs: random.chance(0.8) ? (2 + random.below(30)) * slowdown : Infinity,
      workMs: [1, 10, 50, 150][random.below(4)]! * slowdown,
      fails: random.chance(0.5) ? random.float() * 0.5 : 0.05,
      rejects: random.float() * 0.05,
      releases: random.float() * 0.1,
      stalls: random.chance(0.3) ? 0.2 : 0.01,
      ...(this.options.offloading && { resultBytes: 4000, streamBytes: 1500 }),
    };
  }

  private subscription(mailbox: string): Subscription {
    const { random } = this.options;
    return {
      mailbox,
      window: random.chance(0.2) ? 0 : 1 + random.below(6),
      types: mailbox === FILTERED_AGENT && random.chance(0.7) ? [this.one(CAPABILITIES)] : [],
      listener: random.chance(0.1),
    };
  }

  private one<T>(list: readonly T[]): T {
    return list[this.options.random.below(list.length)]!;
  }
}
