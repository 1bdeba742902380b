import { z } from 'zod';
import type { Findings, Sweep, SweepPage, Swept } from '../../core/erasure/sweep.ts';
import { Sweeper } from '../../core/erasure/sweeper.ts';
import type { Clock } from '../../std/clock.ts';
import type { Done } from '../../std/done.ts';
import { allOf, onValue } from '../../std/done.ts';
import type { Sliced } from '../../std/slices.ts';
import { runSliced } from '../../std/slices.ts';
import { itemOfName } from '../../wire/erasure/items.ts';
import { SWEEPS, SWEPT } from '../../wire/erasure/sweep.ts';
import { waitForAllEnds } from '../owner/log/read-barrier.ts';
import type { Owner } from '../owner/owner.ts';
import { json, nothing } from '../rpc/method.ts';
import type { BrokerRpc } from '../rpc/broker-rpc.ts';
import type { Router } from '../rpc/router.ts';
import type { ShardRpc } from '../rpc/shard-rpc.ts';
import type { ProgressFanout } from '../sessions/progress.ts';
import { ShardScan } from './shard-scan.ts';

/**
 * A pass misses an entry only if the entry moves to another shard meanwhile, and a task becomes a new entry at most four
 * times, as for a backup. Each pass begins where the last one has ended, so only the first one takes long.
 */
const PASSES = 5;
const FORGET_TIMEOUT_MS = 10_000;
/** How many cached progress reports are visited per turn of the event loop. */
const PROGRESS_SLICE = 500;

/** How far a pass has come in a shard, in sequence numbers. */
const POSITION = z.object({
  shard: z.number(),
  /** The next record to visit. */
  from: z.number(),
  /** The last record at the start of the pass. Entries that arrive later are left to the next pass. */
  until: z.number().optional(),
  isDone: z.boolean().optional(),
});
type Position = z.infer<typeof POSITION>;

const CURSOR = z.object({ pass: z.number(), positions: z.array(POSITION) });
type Cursor = z.infer<typeof CURSOR>;
const CURSOR_CODEC = json('cursor', CURSOR);

const REQUEST = z.object({ sweeps: SWEEPS, cursor: CURSOR });
const RESPONSE = SWEPT.extend({ positions: z.array(POSITION) });
type Request = z.infer<typeof REQUEST>;
type Response = z.infer<typeof RESPONSE>;

const SWEEP_SHARDS = {
  name: 'SweepShards',
  request: json('sweep', REQUEST),
  response: json('findings', RESPONSE),
};
const FORGET_ERASED = { name: 'ForgetErased', request: json('sweeps', SWEEPS), response: nothing };

/** The parts of the broker that {@link ShardSweeps} uses. */
export interface SweepBroker {
  readonly router: Router;
  readonly owners: readonly Owner[];
  readonly progress: ProgressFanout;
}

/** Sweeps the shards of all brokers. The brokers work on a page in parallel, and keep nothing between pages. */
export class ShardSweeps {
  readonly #broker: SweepBroker;
  readonly #clock: Clock;
  readonly #sweepRpc: ShardRpc<Request, Response>;
  readonly #forgetRpc: BrokerRpc<readonly Sweep[], undefined>;

  constructor(broker: SweepBroker, clock: Clock) {
    const { router } = broker;
    this.#broker = broker;
    this.#clock = clock;
    this.#sweepRpc = router.defineShardRpc(SWEEP_SHARDS, true, (request, owners, done) =>
      this.#sweepLocally(request, owners, done),
    );
    this.#forgetRpc = router.defineBrokerRpc(FORGET_ERASED, (sweeps, done) =>
      runSliced(clock, this.#forget(sweeps), done),
    );
  }

  /**
   * Sweeps the next page, and calls `done` when its deletions are committed. A whole scan visits everything that the shards
   * held at its start, unless that has left for the history. What is in transit counts as erased, but stays for a later scan.
   *
   * The error is `unavailable` if a shard has no owner.
   */
  page(sweeps: readonly Sweep[], encoded: string, done: Done<SweepPage>): void {
    const cursor = encoded === '' ? { pass: 1, positions: [] } : CURSOR_CODEC.read(Buffer.from(encoded));
    this.#sweepRpc.callAll(
      { sweeps, cursor },
      onValue(done, (responses) => {
        const swept = {
          findings: sweeps.map((_, index) => merged(responses.map(({ findings }) => findings[index]!))),
          visited: responses.reduce((sum, { visited }) => sum + visited, 0),
        };
        const next = nextCursor(
          cursor.pass,
          responses.flatMap(({ positions }) => positions),
        );
        const deleting = sweeps.filter(({ deletes }) => deletes);
        if (next) done(undefined, { ...swept, next: JSON.stringify(next) });
        else if (deleting.length > 0) this.#forgetEverywhere(deleting, swept, done);
        else done(undefined, swept);
      }),
    );
  }

  #sweepLocally(request: Request, owners: readonly Owner[], done: Done<Response>): void {
    const commit = (response: Response): void => allOf(owners, afterApplied, () => done(undefined, response));
    waitForAllEnds(owners, (error) => {
      if (error) done(error, undefined);
      else runSliced(this.#clock, this.#scan(request, owners), onValue(done, commit));
    });
  }

  *#scan({ sweeps, cursor }: Request, owners: readonly Owner[]): Sliced<Response> {
    const sweeper = new Sweeper(sweeps);
    const scan = new ShardScan(sweeper, this.#clock);
    const isLastPass = cursor.pass === PASSES;
    const before = new Map(cursor.positions.map((position) => [position.shard, position]));
    const positions: Position[] = [];
    for (const owner of owners) {
      const { shard, state } = owner;
      const { from = 0, until = state.sequence, isDone = false } = before.get(shard) ?? {};
      const next = isDone ? undefined : yield* scan.entries(owner, from, until);
      positions.push({ shard, from: next ?? until + 1, until, isDone: next === undefined });
      if (isDone || next !== undefined) continue;
      // Reported last, because the deletions before may make room.
      yield* scan.outbox(owner, isLastPass);
      if (isLastPass) yield* scan.remains(owner);
    }
    return { ...sweeper.swept, positions };
  }

  #forgetEverywhere(sweeps: readonly Sweep[], swept: Swept, done: Done<SweepPage>): void {
    this.#forgetRpc.callEach(sweeps, FORGET_TIMEOUT_MS, (responses) => {
      const error = responses.find((response) => response.error)?.error;
      if (error) done(error, undefined);
      else done(undefined, swept);
    });
  }

  /** Clears the caches from which an API could return data of a task that no shard has any more. */
  *#forget(sweeps: readonly Sweep[]): Sliced<undefined> {
    const { owners, progress } = this.#broker;
    const sweeper = new Sweeper(sweeps);
    // Most of these events lack the fields by which a sweep selects their task.
    for (const namespace of new Set(sweeps.map((sweep) => sweep.namespace)))
      for (const { streams, delivery } of owners) {
        streams.watchBuffer.clear(namespace);
        delivery.health.forgetErrors(namespace);
      }
    for (const [index, task] of progress.cachedTasks().entries()) {
      if (sweeper.visit(itemOfName(task))) progress.forget(task);
      if ((index + 1) % PROGRESS_SLICE === 0) yield;
    }
  }
}

/** Calls `done` when the state has the owner's transitions so far, and the history has been given their summaries. */
export function afterApplied(owner: Owner, done: Done<undefined>): void {
  const { logWriter, readBarrier } = owner.log;
  owner.tasks.summaries.flush();
  owner.settled(() => readBarrier.waitFor(logWriter.written, () => done(undefined, undefined)));
}

function nextCursor(pass: number, positions: Position[]): Cursor | undefined {
  if (positions.some(({ isDone }) => !isDone)) return { pass, positions };
  if (pass === PASSES) return undefined;
  return { pass: pass + 1, positions: positions.map(({ shard, from }) => ({ shard, from })) };
}

function merged(all: readonly Findings[]): Findings {
  return {
    tasks: all.flatMap(({ tasks }) => tasks),
    items: all.flatMap(({ items }) => items),
    blobs: all.flatMap(({ blobs }) => blobs),
    erased: all.reduce((sum, { erased }) => sum + erased, 0),
    erasedNames: all.flatMap(({ erasedNames = [] }) => erasedNames),
    blocked: all.find(({ blocked }) => blocked !== undefined)?.blocked,
    neededParents: all.flatMap(({ neededParents = [] }) => neededParents),
    hasAnonymousTurns: all.some(({ hasAnonymousTurns }) => hasAnonymousTurns),
  };
}
