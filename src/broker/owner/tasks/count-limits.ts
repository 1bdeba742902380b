import type { Mailboxes } from '../../../core/shard/mailboxes.ts';

/** How many dead letters and results a mailbox may hold. Default: any number. */
export interface CountLimits {
  readonly deadPerMailbox?: number | undefined;
  readonly resultsPerMailbox?: number | undefined;
}

/** A mailbox that holds more entries than its limit. */
export interface Excess {
  readonly mailbox: number;
  readonly setting: keyof CountLimits;
  /** How many entries stay. */
  readonly keeps: number;
}

/** Finds the mailboxes of a shard that have too many dead letters or results. Reads no names. */
export function* excessesOf(mailboxes: Mailboxes, limits: CountLimits): Generator<Excess> {
  if (limits.deadPerMailbox === undefined && limits.resultsPerMailbox === undefined) return;
  for (let mailbox = 0; mailbox < mailboxes.end; mailbox++) {
    const isDead = mailboxes.isForDeadLetters(mailbox);
    const setting = isDead ? 'deadPerMailbox' : 'resultsPerMailbox';
    const keeps = limits[setting] ?? Infinity;
    if (mailboxes.queued[mailbox]! > keeps && (isDead || mailboxes.isForResults(mailbox)))
      yield { mailbox, setting, keeps };
  }
}
