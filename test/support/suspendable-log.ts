import type { Append, Log, LogReader, ReadHandle } from '../../src/log/log.ts';
import type { MemoryLog } from '../../src/log/memory.ts';
import type { Clock } from '../../src/std/clock.ts';
import type { HubError } from '../../src/std/errors.ts';

/** The log as a suspended broker sees it: new records are delivered when it resumes. */
export class SuspendableLog implements Log {
  readonly durability = 'memory';
  readonly generation: string;
  readonly shards = 1;
  readonly shared = false;
  asleep = false;
  readonly appended: Append[] = [];
  private readonly clock: Clock;
  private readonly log: MemoryLog;
  private readonly late: (() => void)[] = [];

  constructor(log: MemoryLog, clock: Clock) {
    this.clock = clock;
    this.log = log;
    this.generation = log.generation;
  }

  append(...[shard, append, done]: Parameters<Log['append']>): void {
    this.appended.push(append);
    this.log.append(shard, append, done);
  }

  read(shard: number, from: number, reader: LogReader): ReadHandle {
    const later = (run: () => void): void => void (this.asleep ? this.late.push(run) : run());
    return this.log.read(shard, from, {
      onRecord: (...record) => later(() => reader.onRecord(...record)),
      caughtUp: () => later(() => reader.caughtUp()),
      failed: (error) => later(() => reader.failed(error)),
    });
  }

  readOn(): void {
    this.asleep = false;
    for (const run of this.late.splice(0)) run();
  }

  truncate(): void {}

  extent(shard: number) {
    return this.log.extent(shard);
  }

  freeBytes(): number {
    return Infinity;
  }

  last(shard: number, done: (error: HubError | undefined, sequence: number) => void): void {
    this.clock.soon(() => done(undefined, this.log.extent(shard).last));
  }

  usage() {
    return { taken: 0, limit: Infinity };
  }

  close(): Promise<void> {
    return Promise.resolve();
  }
}
