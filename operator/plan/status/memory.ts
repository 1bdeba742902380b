import type { Capacity } from '../../../src/wire/documents/capacity.ts';
import { routingKey } from '../../../src/core/mailbox-name.ts';
import { formatList } from '../format.ts';
import { MEMORY_FULL } from '../pools/rollout.ts';
import type { Blocker, ConditionInput } from './input.ts';
import type { ConditionResult } from './merge-conditions.ts';

/** Each garbage collection makes room for a few tasks, so a broker stays full down to this share of its limit. */
const STILL_FULL_SHARE = 0.98;
const MAX_PODS = 3;
const MAX_MAILBOXES = 3;

/** Whether brokers refuse tasks for lack of memory; undefined if none does. */
export function memoryLow({ cluster, pools }: ConditionInput): ConditionResult | undefined {
  const type = 'MemoryLow';
  const wasFull = cluster.status.conditions?.some(
    (each) => each.type === type && each.reason === MEMORY_FULL,
  );
  const fullShare = wasFull === true ? STILL_FULL_SHARE : 1;
  const low = pools
    .flatMap(({ pool, pods }) =>
      pods.flatMap(({ name, reports: { capacity, failure } }) => {
        if (capacity === undefined || failure !== undefined) return [];
        const isFull = capacity.memory > fullShare * capacity.memoryHighWater;
        const mailboxes = refusedMailboxes(capacity);
        const broker = { pod: name, pool: pool.name, isFull, mailboxes, hasUnread: hasUnread(capacity) };
        return isFull || mailboxes.length > 0 ? [broker] : [];
      }),
    )
    .sort((a, b) => Number(b.isFull) - Number(a.isFull));
  const [worst] = low;
  if (worst === undefined) return undefined;
  const message = low.slice(0, MAX_PODS).map(describe).join('. ');
  return { type, status: 'True', reason: worst.isFull ? MEMORY_FULL : 'BacklogRefused', message };
}

/** A broker that refuses the tasks of all its mailboxes degrades a cluster. */
export function memoryProblems(input: ConditionInput): readonly Blocker[] {
  const result = memoryLow(input);
  return result?.reason === MEMORY_FULL ? [result] : [];
}

interface LowBroker {
  readonly pod: string;
  readonly pool: string;
  readonly isFull: boolean;
  readonly mailboxes: readonly string[];
  /** Whether results or dead letters are among the refused backlogs. */
  readonly hasUnread: boolean;
}

function describe(broker: LowBroker): string {
  const { pod, pool, isFull, mailboxes } = broker;
  const names = formatList(mailboxes);
  const state = isFull
    ? `the memory of ${pod} is full, so it refuses all new tasks`
    : `${pod} is low on memory, so it refuses new tasks for ${names}`;
  return `${state}: ${remedyOf(broker, names)}, or raise resources.limits.memory of pool ${pool}`;
}

function remedyOf(broker: LowBroker, names: string): string {
  if (broker.hasUnread) return `read, replay or purge what waits in ${names}`;
  return broker.mailboxes.length > 0
    ? `add workers for ${names}, purge the backlog`
    : 'add workers, read the results that wait';
}

function hasUnread({ shards }: Capacity): boolean {
  return shards.some(
    ({ refusedBacklog: { mailbox } = {} }) => mailbox && routingKey(mailbox.name) !== mailbox.name,
  );
}

/** The mailboxes with the largest of the refused backlogs, in alphabetical order so that the message is stable. */
function refusedMailboxes({ shards }: Capacity): readonly string[] {
  const names = shards
    .flatMap(({ shard, refusedBacklog }) => (refusedBacklog ? [{ shard, ...refusedBacklog }] : []))
    .sort((a, b) => b.bytes - a.bytes)
    .map(({ shard, mailbox }) => {
      if (mailbox === undefined) return `a mailbox of shard ${shard}`;
      const namespace = mailbox.namespace === undefined ? '' : ` in namespace ${mailbox.namespace}`;
      return JSON.stringify(mailbox.name) + namespace;
    });
  return [...new Set(names)].slice(0, MAX_MAILBOXES).sort();
}
