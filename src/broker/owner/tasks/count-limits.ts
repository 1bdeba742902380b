import type { Mailboxes } from '../../../core/shard/mailboxes.ts';

/** How many dead letters and results a mailbox may hold. */
export interface CountLimits {
  /** Without a limit, a surplus stays until its room is needed. */
  readonly deadPerMailbox?: number | undefined;
  readonly resultsPerMailbox: number;
}

/** Without a limit, the dead letters of a mailbox beyond this number are its surplus. */
const ASSURED_DEAD_LETTERS = 10_000;

/** A mailbox that holds more entries than its limit, or that has a surplus. */
export interface Excess {
  readonly mailbox: number;
  readonly setting: keyof CountLimits;
  /** How many entries stay in any case. */
  readonly keeps: number;
  /** Whether the other entries may stay while there is room. */
  readonly isSurplus: boolean;
}

/** Finds the mailboxes of a shard that have too many dead letters or results. Reads no names. */
export function* excessesOf(mailboxes: Mailboxes, limits: CountLimits): Generator<Excess> {
  const keepsDead = limits.deadPerMailbox ?? ASSURED_DEAD_LETTERS;
  for (let mailbox = 0; mailbox < mailboxes.end; mailbox++) {
    const isDead = mailboxes.isForDeadLetters(mailbox);
    const keeps = isDead ? keepsDead : limits.resultsPerMailbox;
    if (mailboxes.queued[mailbox]! <= keeps || !(isDead || mailboxes.isForResults(mailbox))) continue;
    const setting = isDead ? 'deadPerMailbox' : 'resultsPerMailbox';
    yield { mailbox, setting, keeps, isSurplus: limits[setting] === undefined };
  }
}

/** The size of a surplus. Its bytes are estimated from the average entry of each mailbox. */
export interface Surplus {
  queued: number;
  queuedBytes: number;
}

/** The surplus in the mailboxes of these shards, for each namespace that has one. */
export function surplusByNamespace(shards: Iterable<Mailboxes>, limits: CountLimits): Map<string, Surplus> {
  const byNamespace = new Map<string, Surplus>();
  for (const mailboxes of shards) {
    for (const { mailbox, keeps, isSurplus } of excessesOf(mailboxes, limits)) {
      if (!isSurplus) continue;
      const namespace = mailboxes.namespace(mailbox);
      const surplus = byNamespace.get(namespace) ?? { queued: 0, queuedBytes: 0 };
      const queued = mailboxes.queued[mailbox]!;
      surplus.queued += queued - keeps;
      surplus.queuedBytes += Math.floor(mailboxes.bytes[mailbox]! * (1 - keeps / queued));
      byNamespace.set(namespace, surplus);
    }
  }
  return byNamespace;
}
