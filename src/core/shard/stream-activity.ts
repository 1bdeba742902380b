import type { TaskTable } from './task-table.ts';

/** How much the streams of some tasks were used. */
export interface StreamUse {
  /** Changes of a stream, such as output and steps. */
  writes: number;
  /** What these changes have added. */
  bytes: number;
  /** Pages of events, and progress reports. Readers that wait for the same page count once. */
  reads: number;
}

/** Counts the use of a shard's streams, to measure its work. The log does not store these counts. */
export class StreamActivity {
  readonly total = { writes: 0, reads: 0 };
  private readonly tasks: TaskTable;
  /** Ids are reused, so this stays small even if nobody calls {@link takeByMailbox}. */
  private byMailbox = new Map<number, StreamUse>();

  constructor(tasks: TaskTable) {
    this.tasks = tasks;
  }

  written(slot: number, bytes: number): void {
    const use = this.useOf(slot);
    use.writes++;
    use.bytes += bytes;
    this.total.writes++;
  }

  read(slot: number): void {
    this.useOf(slot).reads++;
    this.total.reads++;
  }

  /** The use since the previous call, by the id of the mailbox. */
  takeByMailbox(): ReadonlyMap<number, Readonly<StreamUse>> {
    const { byMailbox } = this;
    this.byMailbox = new Map();
    return byMailbox;
  }

  private useOf(slot: number): StreamUse {
    const mailbox = this.tasks.mailbox[slot]!;
    let use = this.byMailbox.get(mailbox);
    if (!use) this.byMailbox.set(mailbox, (use = { writes: 0, bytes: 0, reads: 0 }));
    return use;
  }
}
