import type { ScrubStatus } from '../../core/erasure/scrub.ts';
import type { Sweep, SweepPage, Swept } from '../../core/erasure/sweep.ts';
import { NOTHING_SWEPT } from '../../core/erasure/sweep.ts';
import type { Clock } from '../../std/clock.ts';
import type { Logger } from '../../std/logger.ts';
import type { HistoryEraser } from '../history.ts';
import { PageSweeper } from '../page-sweeper.ts';
import { paced, Scrubs } from '../scrubs.ts';
import type { Attendance } from './indexer-roster.ts';
import { IndexerRoster } from './indexer-roster.ts';
import { advanceMark, loadMark } from './marks.ts';
import { MessageDeleter } from './message-deleter.ts';
import { RecordEraser } from './record-eraser.ts';
import { allowReplacements } from './replacements.ts';
import type { WalkPosition } from './stream-walker.ts';
import { StreamWalker } from './stream-walker.ts';
import type { HistoryStreams, OpenStreams } from './streams.ts';
import { summaryVisitor } from './summary-eraser.ts';

/** A scrub warns of what has happened within this many milliseconds, which is how long an erasure may take. */
const RECENT_MS = 3_600_000;

const ABSENT_INDEXER =
  'an indexer was absent, or the cluster has none; an absent indexer keeps the summaries in its files until it runs ' +
  'again, and sub-tasks that only its index knew were not found';
const UNWIPED_MESSAGES =
  'there were too many messages of the history for NATS to overwrite; NATS returns none of them, but its files may ' +
  'keep their bytes until later tasks replace them';

/** The options of a {@link ClusterEraser}. */
export interface ClusterEraserOptions {
  readonly streams: HistoryStreams;
  readonly prefix: string;
  /** The stores of this broker. */
  readonly queues: readonly Pick<HistoryEraser, 'flush'>[];
  readonly clock: Clock;
  readonly logger: Logger;
  /** For tests: how long an erasure waits for an indexer, in milliseconds. */
  readonly patienceMs?: number;
}

/** The content of a cursor. */
interface Position {
  /** When the sweep began, by the clock of NATS. */
  readonly sinceMs: number;
  /** How many messages the sweep has deleted. */
  readonly deletions: number;
  readonly store: 'records' | 'summaries' | 'indexes';
  readonly walk?: WalkPosition | undefined;
  readonly indexes?: IndexPosition;
}

/** The first of the `present` indexes is being swept. */
interface IndexPosition extends Attendance {
  readonly cursor: string;
  readonly swept: readonly string[];
}

interface Step extends Swept {
  readonly next: Position | undefined;
}

/**
 * Erases from the history of a cluster, in the direction in which data moves: the stream of records, the stream of
 * summaries, and the index of each indexer. A deleting sweep ends with a new `ErasureMark`.
 */
export class ClusterEraser implements HistoryEraser {
  private readonly options: ClusterEraserOptions;
  private readonly walker: StreamWalker;
  private readonly roster: IndexerRoster;
  private readonly scrubs: Scrubs;

  constructor(options: ClusterEraserOptions) {
    const { prefix, clock } = options;
    this.options = options;
    this.walker = new StreamWalker(prefix, clock);
    this.roster = new IndexerRoster(options);
    this.scrubs = new Scrubs("the scrub of the history's streams and indexes", (id) => this.scrubAll(id));
  }

  async flush(): Promise<void> {
    await Promise.all(this.options.queues.map((queue) => queue.flush()));
  }

  sweep(sweeps: readonly Sweep[], cursor: string): Promise<SweepPage> {
    const { streams } = this.options;
    return streams.use('erasing from the history', async (open) => {
      if (cursor === '' && sweeps.some(({ deletes }) => deletes))
        await allowReplacements(open.jsm, streams.names);
      const position: Position =
        cursor === ''
          ? { sinceMs: (await loadMark(open.jsm, streams.names)).nowMs, deletions: 0, store: 'records' }
          : (JSON.parse(cursor) as Position);
      const step =
        position.store === 'indexes'
          ? await this.sweepIndexes(open, sweeps, position)
          : await this.sweepStream(open, sweeps, position);
      return { ...step, next: step.next && JSON.stringify(step.next) };
    });
  }

  scrub(id: string): Promise<ScrubStatus> {
    return this.scrubs.status(id);
  }

  close(): void {
    this.walker.close();
  }

  private async sweepStream(open: OpenStreams, sweeps: readonly Sweep[], position: Position): Promise<Step> {
    const { clock, streams } = this.options;
    const { names } = streams;
    const page = new PageSweeper(sweeps);
    const deleter = new MessageDeleter(open.jsm, position.deletions);
    const isRecords = position.store === 'records';
    const visitor = isRecords
      ? new RecordEraser(open, names, deleter).visitor(page)
      : summaryVisitor(page, { open, names, deleter, clock });
    const walk = await this.walker.walk(open, visitor, position.walk);
    const store = walk ? position.store : isRecords ? 'summaries' : 'indexes';
    return { ...page.swept, next: { ...position, deletions: deleter.count, store, walk } };
  }

  private async sweepIndexes(open: OpenStreams, sweeps: readonly Sweep[], position: Position): Promise<Step> {
    const { indexes, sinceMs, deletions } = position;
    const at = (next: IndexPosition, swept = NOTHING_SWEPT): Step => ({
      ...swept,
      next: { ...position, indexes: next },
    });
    if (indexes === undefined) {
      const attendance = await this.roster.attendance(open);
      if (attendance === 'again') return { ...NOTHING_SWEPT, next: position };
      return at({ ...attendance, cursor: '', swept: [] });
    }
    const {
      present: [index, ...later],
      expected,
      through,
      cursor,
      swept,
    } = indexes;
    if (index === undefined) {
      const update = {
        indexes: swept,
        expected,
        sweptSinceMs: sinceMs,
        leftBytes: MessageDeleter.leftBytes(deletions),
      };
      if (sweeps.some(({ deletes }) => deletes))
        await advanceMark(open.jsm, this.options.streams.names, update);
      return { ...NOTHING_SWEPT, next: undefined };
    }
    const page = await this.roster.sweep(open, index, { sweeps, cursor, through });
    if (page === 'again') return at(indexes);
    if (page === 'absent') return at({ ...indexes, present: later, cursor: '' });
    if (page.next !== undefined) return at({ ...indexes, cursor: page.next }, page);
    return at({ ...indexes, present: later, cursor: '', swept: [...swept, index] }, page);
  }

  private async scrubAll(id: string): Promise<string[]> {
    const leftBytes = await this.scrubRecords();
    let attendance: Attendance | 'again';
    do attendance = await this.use((open) => this.roster.attendance(open));
    while (attendance === 'again');
    const { present, expected } = attendance;
    const results = await Promise.all(present.map((index) => this.roster.scrub(index, id)));
    const indexes = present.filter((_, at) => results[at]);
    const { atMs, missedAtMs, unwipedAtMs } = await this.use(({ jsm }) =>
      advanceMark(jsm, this.options.streams.names, { indexes, expected, sweptSinceMs: 0, leftBytes }),
    );
    return [
      ...(indexes.length === 0 || missedAtMs > atMs - RECENT_MS ? [ABSENT_INDEXER] : []),
      ...(unwipedAtMs > atMs - RECENT_MS ? [UNWIPED_MESSAGES] : []),
    ];
  }

  /** Returns whether it has deleted messages without overwriting them. */
  private scrubRecords(): Promise<boolean> {
    const { streams, prefix, clock } = this.options;
    return this.use(async (open) => {
      const deleter = new MessageDeleter(open.jsm, 0);
      const steps = new RecordEraser(open, streams.names, deleter).scrub(prefix, clock);
      await paced(clock, async () => (await steps.next()).done === true);
      return MessageDeleter.leftBytes(deleter.count);
    });
  }

  private use<T>(operation: (open: OpenStreams) => Promise<T>): Promise<T> {
    return this.options.streams.use('scrubbing the history', operation);
  }
}
