import { z } from 'zod';
import { deadMailbox, keptMailbox } from '../../core/mailbox-name.ts';
import type { ShardMap } from '../../core/placement/shard-map.ts';
import type { Owner } from '../owner/owner.ts';
import { waitForAllEnds } from '../owner/log/read-barrier.ts';
import type { RpcMethod } from '../rpc/method.ts';
import { json } from '../rpc/method.ts';
import type { Router, ShardRpc } from '../rpc/router.ts';
import { baseOf } from '../tasks/views.ts';
import { readParts } from './mailbox-scan.ts';
import { ShardLoad } from './shard-load.ts';

/** The polling interval during a migration, in milliseconds. */
const POLL_MS = 20;

/** What some shards are migrating. If several brokers respond, the highest value counts. */
const Moving = { nothing: 0, otherMailboxes: 1, theMailbox: 2 } as const;

interface Question {
  /** The version of the placement rules that the caller has. */
  readonly version: number;
  /** '' stands for any mailbox. */
  readonly mailbox: string;
}

const GET_MIGRATIONS: RpcMethod<Question, number> = {
  name: 'GetMigrations',
  request: json('question about migrations', z.object({ version: z.number(), mailbox: z.string() })),
  response: json('state of migrations', z.number()),
};

/**
 * Waits for the migration that follows a change of the placement rules. Shards answer a query at different times, so the
 * query would miss or repeat the tasks that move meanwhile.
 */
export class Migrations {
  private readonly router: Router;
  private readonly shardMap: ShardMap;
  private readonly rpc: ShardRpc<Question, number>;
  /** The version of the rules whose migration is known to have ended. */
  private settledVersion = 0;

  constructor(router: Router, shardMap: ShardMap, ownerOf: (shard: number) => Owner | undefined) {
    this.router = router;
    this.shardMap = shardMap;
    this.rpc = router.defineShardRpc(GET_MIGRATIONS, true, ({ version, mailbox }, shards, done) => {
      const owners = shards.map((shard) => ownerOf(shard)!);
      waitForAllEnds(owners, (error) => {
        if (error) done(error, undefined);
        else if (version !== this.version) done(undefined, Moving.theMailbox);
        else done(undefined, Math.max(...owners.map((owner) => this.movingIn(owner, mailbox))));
      });
    });
  }

  /** The version of the placement rules. A query is stale if that has changed since {@link waitFor}. */
  get version(): number {
    return this.shardMap.layout.rules.version;
  }

  /**
   * Waits until no task of the mailbox, or of any mailbox if it is '', is migrating. `done` gets false if that takes
   * longer than `timeoutMs`. Usually calls `done` at once.
   */
  waitFor(mailbox: string, timeoutMs: number, done: (hasEnded: boolean) => void): void {
    if (this.version === this.settledVersion) return done(true);
    const { clock } = this.router.options;
    const deadline = clock.elapsed() + timeoutMs;
    // The round after the last task has left its shard makes the other shard read that task from its log.
    const ask = (previous?: { readonly version: number; readonly moving: number }): void => {
      const { version } = this;
      this.rpc.callAvailable({ version, mailbox }, (error, answer) => {
        // An older broker can't say, and the query itself reports a shard that is unavailable.
        if (error) return done(true);
        const moving = Math.max(Moving.nothing, ...answer.responses);
        if (moving === Moving.theMailbox) {
          if (clock.elapsed() >= deadline) done(false);
          else clock.after(POLL_MS, () => ask());
        } else if (previous?.version !== this.version) ask({ version, moving });
        else {
          const isSettled = moving === Moving.nothing && previous.moving === Moving.nothing;
          if (isSettled && answer.missingPools.length === 0) this.settledVersion = version;
          done(true);
        }
      });
    };
    ask();
  }

  private movingIn(owner: Owner, mailbox: string): number {
    if (!owner.migrator.isBusy)
      return owner.migrator.heldBack().length > 0 ? Moving.otherMailboxes : Moving.nothing;
    if (mailbox === '') return Moving.theMailbox;
    const base = baseOf(mailbox);
    const holds = (name: string): boolean =>
      readParts([new ShardLoad(owner)], this.shardMap, name, () => true).length > 0;
    const isAffected =
      [mailbox, base, deadMailbox(base), keptMailbox(base)].some(holds) ||
      owner.state.outbox.has((message) => baseOf(message.mailbox) === base);
    return isAffected ? Moving.theMailbox : Moving.otherMailboxes;
  }
}
