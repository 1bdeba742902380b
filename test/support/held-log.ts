import type { Append, Extent, StoreUsage, Log, ReadHandle } from '../../src/log/log.ts';
import { HubError } from '../../src/std/errors.ts';
import { type OutboxMessageFields, readOwner } from '../../src/wire/records/owner-record.ts';
import { TextCache } from '../../src/wire/codec/text-cache.ts';

type Done = Parameters<Log['append']>[2];

/** An append that waits for the test to complete it. */
export interface Held {
  readonly shard: number;
  readonly append: Append;
  readonly done: Done;
}

/** A log whose appends complete only when the test completes them. */
export class HeldLog implements Log {
  readonly durability = 'memory';
  readonly generation = 'held';
  readonly shards: number;
  /** All appends, completed or not. */
  readonly appends: Held[] = [];
  private answered = 0;
  private sequence = 0;

  constructor(shards = 2) {
    this.shards = shards;
  }

  /** The number of pending appends. */
  get waiting(): number {
    return this.appends.length - this.answered;
  }

  append(shard: number, append: Append, done: Done): void {
    this.appends.push({ shard, append, done });
  }

  /** Stores the oldest pending append, and returns its sequence number. */
  store(): number {
    this.next().done(undefined, ++this.sequence);
    return this.sequence;
  }

  /** Refuses the oldest pending append. */
  refuse(code: HubError['code']): void {
    this.next().done(new HubError(code, `the log says ${code}`), 0);
  }

  read(): ReadHandle {
    return { stop() {} };
  }

  truncate(): void {}

  extent(): Extent {
    return { first: 1, last: this.sequence, bytes: 0 };
  }

  freeBytes(): number {
    return Infinity;
  }

  usage(): StoreUsage {
    return { taken: 0, limit: Infinity };
  }

  get shared(): boolean {
    return false;
  }

  close(): Promise<void> {
    return Promise.resolve();
  }

  private next(): Held {
    const held = this.appends[this.answered];
    if (!held) throw new Error('nothing waits for an answer');
    this.answered++;
    return held;
  }
}

/** The operations of an owner record: their names, with their arguments that are numbers or strings. */
export function operations(record: Uint8Array): string[] {
  return read(record).lines;
}

/** The outbox messages of an owner record. */
export function outboxMessages(record: Uint8Array): OutboxMessageFields[] {
  return read(record).messages;
}

function read(record: Uint8Array): { lines: string[]; messages: OutboxMessageFields[] } {
  const lines: string[] = [];
  const messages: OutboxMessageFields[] = [];
  const note =
    (name: string) =>
    (...details: readonly unknown[]): void => {
      const plain = details.filter((one) => typeof one === 'number' || typeof one === 'string');
      lines.push([name, ...plain].join(' '));
    };
  readOwner(record, new TextCache(16), {
    lease: note('lease'),
    finish: note('finish'),
    drop: note('drop'),
    release: note('release'),
    deadLetter: note('deadLetter'),
    redrive: note('redrive'),
    repeat: note('repeat'),
    fanout: note('fanout'),
    copy: note('copy'),
    post(outboxMessage) {
      lines.push(`post ${outboxMessage.destination} ${outboxMessage.number} ${outboxMessage.mailbox}`);
      messages.push(outboxMessage);
    },
    forwarded: note('forwarded'),
    expect: note('expect'),
    resolved: note('resolved'),
    checkpoint: note('checkpoint'),
  });
  return { lines, messages };
}
