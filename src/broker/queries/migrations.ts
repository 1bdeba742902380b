import { z } from 'zod';
import { deadMailbox, keptMailbox } from '../../core/mailbox-name.ts';
import type { ShardMap } from '../../core/placement/shard-map.ts';
import type { Done } from '../../std/done.ts';
import { onValue, promised } from '../../std/done.ts';
import { HubError } from '../../std/errors.ts';
import { waitForAllEnds } from '../owner/log/read-barrier.ts';
import type { OwnerView } from '../owner/view.ts';
import type { RpcMethod } from '../rpc/method.ts';
import { json } from '../rpc/method.ts';
import type { Router } from '../rpc/router.ts';
import type { PartialResponses, ShardRpc } from '../rpc/shard-rpc.ts';
import { baseOf } from '../tasks/views.ts';
import { readParts } from '../scans/scan.ts';
import { ShardLoad } from '../scans/shard-load.ts';

/** The polling interval during a migration, in milliseconds. */
const POLL_MS = 20;
/** How long an operation that must not miss a task waits for a migration, and how long a count does, in milliseconds. */
const EXACT_WAIT_MS = 3000;
const COUNT_WAIT_MS = 1000;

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
 * Sends queries to the owners once the migration after a change of the placement rules has ended. Shards answer at
 * different times, so a query would miss or repeat the tasks that move meanwhile.
 */
export class Migrations {
  private readonly router: Router;
  private readonly shardMap: ShardMap;
  private readonly rpc: ShardRpc<Question, number>;
  /** The version of the rules whose migration is known to have ended. */
  private settledVersion = 0;

  constructor(router: Router, shardMap: ShardMap) {
    this.router = router;
    this.shardMap = shardMap;
    this.rpc = router.defineShardRpc(GET_MIGRATIONS, true, ({ version, mailbox }, owners, done) => {
      waitForAllEnds(owners, (error) => {
        if (error) done(error, undefined);
        else if (version !== this.version) done(undefined, Moving.theMailbox);
        else done(undefined, Math.max(...owners.map((owner) => this.movingIn(owner, mailbox))));
      });
    });
  }

  /** The version of the placement rules. A query is stale if the version has changed since the query began. */
  get version(): number {
    return this.shardMap.layout.rules.version;
  }

  /**
   * Calls the owners of all shards that may hold tasks of the qualified mailbox, or of any mailbox if it is ''. The error
   * is `unavailable` while such tasks keep migrating.
   */
  callOwnersOf<Request, Response>(
    mailbox: string,
    rpc: ShardRpc<Request, Response>,
    request: Request,
    done: Done<PartialResponses<Response>>,
  ): void {
    const call = (): void => {
      const { version, shardMap } = this;
      const respond = onValue<PartialResponses<Response>>(done, (responses) =>
        version === this.version
          ? done(undefined, responses)
          : this.callOwnersOf(mailbox, rpc, request, done),
      );
      // If a mailbox has moved or is partitioned, its tasks may be in any shard.
      if (mailbox === '' || !shardMap.neverHadRules) return rpc.callAvailable(request, respond);
      rpc.call(
        shardMap.shardOf(mailbox),
        request,
        onValue(done, (response) => respond(undefined, { responses: [response], missingPools: [] })),
      );
    };
    this.afterMigration(mailbox, onValue(done, call));
  }

  /** Calls all owners for counts. A long migration only delays the call, because operators watch the counts meanwhile. */
  async countAtOwners<Request, Response>(
    rpc: ShardRpc<Request, Response>,
    request: Request,
  ): Promise<PartialResponses<Response>> {
    for (;;) {
      await new Promise((resolve) => this.waitFor('', COUNT_WAIT_MS, resolve));
      const { version } = this;
      const responses = await promised<PartialResponses<Response>>((done) =>
        rpc.callAvailable(request, done),
      );
      if (version === this.version) return responses;
    }
  }

  /** Waits until no task of the mailbox, or of any mailbox if it is '', is migrating. The error is `unavailable`. */
  afterMigration(mailbox: string, done: Done<undefined>): void {
    this.waitFor(mailbox, EXACT_WAIT_MS, (hasEnded) =>
      hasEnded ? done(undefined, undefined) : done(stillMigrating(), undefined),
    );
  }

  /** `done` gets false if tasks are still migrating after `timeoutMs`. Usually calls `done` at once. */
  private waitFor(mailbox: string, timeoutMs: number, done: (hasEnded: boolean) => void): void {
    if (this.version === this.settledVersion) return done(true);
    const { clock } = this.router.options;
    const deadline = clock.elapsed() + timeoutMs;
    // The round after the last task has left its shard makes the other shard read that task from its log.
    const ask = (previous?: { readonly version: number; readonly moving: number }): void => {
      const { version } = this;
      this.rpc.callAvailable({ version, mailbox }, (error, answer) => {
        // The query itself reports a shard that is unavailable.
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

  private movingIn(owner: OwnerView, mailbox: string): number {
    if (!owner.tasks.migrator.isBusy)
      return owner.tasks.migrator.heldBack().length > 0 ? Moving.otherMailboxes : Moving.nothing;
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

function stillMigrating(): HubError {
  const message = 'new placement rules are moving tasks to other shards, so some would be missed; try again';
  return new HubError('unavailable', message, { retryAfterMs: 1000 });
}
