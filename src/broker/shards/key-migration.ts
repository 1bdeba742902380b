import { z } from 'zod';
import type { ShardMap } from '../../core/placement/shard-map.ts';
import { movingKeyHash } from '../../core/shard/moving-keys.ts';
import type { Timer } from '../../std/clock.ts';
import type { Done } from '../../std/done.ts';
import type { Owner } from '../owner/owner.ts';
import { json } from '../rpc/method.ts';
import type { Router } from '../rpc/router.ts';
import type { ShardRpc } from '../rpc/shard-rpc.ts';
import type { ShardManager } from './shard-manager.ts';

/** The polling interval while keys are moving, and while it is unknown which, in milliseconds. */
const POLL_MS = 250;
const FIRST_POLL_MS = 20;
/** How long all new keys wait for shards that don't respond or lack the current rules, in milliseconds. */
const MAX_UNKNOWN_MS = 3000;
/** How long a poll waits for a shard, and how long a shard waits for its outbox, in milliseconds. */
const RESPONSE_MS = 1000;
const FORWARD_MS = 500;

const REPORT = z.object({ isComplete: z.boolean(), hashes: z.array(z.number()) });
type Report = z.infer<typeof REPORT>;

const FIND_MOVING_KEYS = {
  name: 'FindMovingKeys',
  request: json('version of the rules', z.number()),
  response: json('moving keys', REPORT),
};

/**
 * Keeps the tasks of a serial key in order while placement rules move them to another shard. After a change of the rules,
 * it polls all shards for the keys whose tasks have not left yet. The new tasks of those keys wait.
 * The id of a schedule's run counts as a key, so that the next run waits, too. So do the chosen ids of a mailbox, and what it has used of its limits.
 */
export class KeyMigration {
  private readonly router: Router;
  private readonly shardMap: ShardMap;
  private readonly shards: ShardManager;
  private readonly rpc: ShardRpc<number, Report>;
  /** See `movingKeyHash`. */
  private moving: ReadonlySet<number> = new Set();
  /** The same by the shard that has reported them, and its last report. */
  private readonly byShard = new Map<
    number,
    { readonly hashes: readonly number[]; readonly last?: Report | undefined }
  >();
  /** All keys count as moving until two polls are complete, or until this time of the monotonic clock. */
  private unknownUntil: number | undefined;
  private timer: Timer | undefined;
  /** Counts the polls, so that a late response is ignored. */
  private round = 0;

  constructor(router: Router, shardMap: ShardMap, shards: ShardManager) {
    this.router = router;
    this.shardMap = shardMap;
    this.shards = shards;
    this.rpc = router.defineShardRpc(FIND_MOVING_KEYS, true, (version, [owner], done) =>
      this.report(version, owner, done),
    );
  }

  /** See `IsKeyMoving`. */
  isMoving(mailbox: string, key: string): boolean {
    const { moving } = this;
    if (this.unknownUntil !== undefined) return true;
    return moving.size > 0 && (moving.has(movingKeyHash(mailbox, key)) || moving.has(movingKeyHash(mailbox)));
  }

  /** Call when the broker has got a layout. */
  layoutChanged(): void {
    const { clock } = this.router.options;
    if (this.shardMap.neverHadRules) return;
    this.stop();
    for (const [shard, { hashes }] of this.byShard) this.byShard.set(shard, { hashes });
    this.unknownUntil = clock.elapsed() + MAX_UNKNOWN_MS;
    for (const { queues } of this.shards.owners) queues.rulesChanged();
    this.poll();
  }

  /** Stops polling. */
  stop(): void {
    this.round++;
    this.timer?.cancel();
  }

  /** Asks each shard separately, so that an unavailable one does not hide the keys of the others. */
  private poll(): void {
    const round = ++this.round;
    const { count } = this.shards;
    const reports = new Map<number, Report | undefined>();
    const end = (): void => {
      if (round !== this.round) return;
      this.stop();
      this.polled(count, reports);
    };
    this.timer = this.router.options.clock.after(RESPONSE_MS, end);
    for (let shard = 0; shard < count; shard++)
      this.rpc.call(shard, this.shardMap.layout.rules.version, (_error, report) => {
        if (reports.set(shard, report).size === count) end();
      });
  }

  /**
   * A key is free when two consecutive complete reports lack it. The first shows that its tasks are in the log of their new
   * shard, and the second poll that the owner of that shard has read them.
   */
  private polled(count: number, reports: ReadonlyMap<number, Report | undefined>): void {
    const { clock } = this.router.options;
    let isKnown = true;
    for (let shard = 0; shard < count; shard++) {
      const [before, last] = [this.byShard.get(shard), reports.get(shard)];
      const confirmed = last?.isComplete && before?.last?.isComplete ? before.last : undefined;
      const hashes = new Set([...((confirmed ?? before)?.hashes ?? []), ...(last?.hashes ?? [])]);
      this.byShard.set(shard, { hashes: [...hashes], last });
      isKnown &&= confirmed !== undefined;
    }
    this.moving = new Set(this.byShard.values().flatMap(({ hashes }) => hashes));
    if (isKnown || clock.elapsed() >= (this.unknownUntil ?? 0)) this.unknownUntil = undefined;
    for (const { queues } of this.shards.owners) queues.movesChanged();
    if (this.unknownUntil !== undefined) this.timer = clock.after(FIRST_POLL_MS, () => this.poll());
    else if (this.moving.size > 0) this.timer = clock.after(POLL_MS, () => this.poll());
  }

  /** The report is complete when the tasks that have left the shard are in the logs of their new shards. */
  private report(version: number, owner: Owner, done: Done<Report>): void {
    const { readBarrier } = owner.log;
    const { migrator, idMover } = owner.tasks;
    readBarrier.waitForEnd((error) => {
      if (error) return done(error, undefined);
      const isComplete = this.shardMap.layout.rules.version >= version && owner.isDelivering;
      const hashes = [
        ...migrator.movingKeys(),
        ...idMover.movingKeys(),
        ...owner.queues.throttling.movingKeys(),
      ];
      // The router ignores the second response.
      const timer = this.router.options.clock.after(FORWARD_MS, () =>
        done(undefined, { isComplete: false, hashes }),
      );
      owner.afterForwarded(
        () => migrator.destinations(),
        () => {
          timer.cancel();
          done(undefined, { isComplete, hashes });
        },
      );
    });
  }
}
