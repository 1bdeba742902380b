import { create } from '@bufbuild/protobuf';
import { checkQualified } from '../../core/namespace.ts';
import type { Clock } from '../../std/clock.ts';
import { toHubError } from '../../std/errors.ts';
import {
  Broker as BrokerDescriptor,
  CancelTaskRequestSchema,
  CancelTaskResponseSchema,
} from '../../wire/gen/agenthub/v1/broker_pb.ts';
import type { CancelTaskRequest, CancelTaskResponse } from '../../wire/gen/agenthub/v1/broker_pb.ts';
import { CancelOutcome } from '../../wire/gen/agenthub/v1/session_pb.ts';
import { waitForAllEnds } from '../owner/read-barrier.ts';
import { PendingTransition } from '../owner/uncommitted.ts';
import type { Owner } from '../owner/owner.ts';
import type { Done } from '../../std/done.ts';
import { rpcMethodOf } from '../rpc/method.ts';
import type { Router, ShardRpc } from '../rpc/router.ts';
import { cancelFound, findInPartitions, isInOutbox, stillMoving } from './views.ts';

/** The outcome, between brokers only, for a task that is being migrated between shards. */
const MOVING = CancelOutcome.UNSPECIFIED;
/** The retry interval for a task that is being migrated, in milliseconds. */
const RETRY_MS = 50;
/** How long to wait for a migration, in milliseconds. */
const TIMEOUT_MS = 3000;

/** The part of the broker that cancellations need. */
export interface MailboxLocator {
  readonly shardMap: { readonly neverHadRules: boolean };
  readonly shards: { owner(shard: number): Owner | undefined };
  mailboxOf(mailbox: string, id: string): string;
  shardOf(mailbox: string): number;
}

/** Cancels tasks, whichever broker owns their mailbox. */
export class Cancellations {
  private readonly broker: MailboxLocator;
  private readonly clock: Clock;
  private readonly rpc: ShardRpc<CancelTaskRequest, CancelTaskResponse>;

  constructor(router: Router, broker: MailboxLocator) {
    this.broker = broker;
    this.clock = router.options.clock;
    this.rpc = router.defineShardRpc(
      rpcMethodOf(BrokerDescriptor.method.cancelTask),
      false,
      (request, shards, done) => {
        const owners = shards.map((shard) => broker.shards.owner(shard)!);
        const respond = (outcome: CancelOutcome): void =>
          done(undefined, create(CancelTaskResponseSchema, { outcome }));
        cancelLocally(owners, request, (outcome) => {
          if (outcome !== CancelOutcome.NOT_FOUND) return respond(outcome);
          // The task may have been acknowledged but not read from the log yet.
          waitForAllEnds(owners, (error) => {
            if (error) done(error, undefined);
            else cancelLocally(owners, request, respond);
          });
        });
      },
    );
  }

  cancel(mailbox: string, taskId: string, reason: string, done: Done<CancelOutcome>): void {
    try {
      checkQualified(mailbox, 'mailbox');
    } catch (error) {
      return done(toHubError(error), undefined);
    }
    this.attempt(mailbox, taskId, reason, TIMEOUT_MS, done);
  }

  private attempt(
    mailbox: string,
    taskId: string,
    reason: string,
    timeoutMs: number,
    done: Done<CancelOutcome>,
  ): void {
    const { broker, rpc, clock } = this;
    const at = broker.mailboxOf(mailbox, taskId);
    const request = create(CancelTaskRequestSchema, { mailbox: at, taskId, reason });
    rpc.call(broker.shardOf(at), request, (error, response) => {
      if (error) return done(error, undefined);
      if (isFound(response) || broker.shardMap.neverHadRules) return done(undefined, response.outcome);
      // The task may still be migrating to its mailbox's new shard, or be leased in the old one.
      rpc.callAll(
        request,
        (rpcError, responses) => {
          if (rpcError) return done(rpcError, undefined);
          const outcomes = responses.map(({ outcome }) => outcome);
          if (responses.some(isFound) || !outcomes.includes(MOVING))
            done(undefined, responses.find(isFound)?.outcome ?? CancelOutcome.NOT_FOUND);
          else if (timeoutMs <= 0) done(stillMoving(), undefined);
          else clock.after(RETRY_MS, () => this.attempt(mailbox, taskId, reason, timeoutMs - RETRY_MS, done));
        },
        isFound,
      );
    });
  }
}

function cancelLocally(
  owners: readonly Owner[],
  { mailbox, taskId, reason }: CancelTaskRequest,
  respond: (outcome: CancelOutcome) => void,
): void {
  const found = findInPartitions(owners, mailbox, taskId);
  const isMoving = found
    ? 'slot' in found && found.owner.uncommitted.transition[found.slot] === PendingTransition.migrating
    : isInOutbox(owners, mailbox, taskId);
  if (isMoving) respond(MOVING);
  else cancelFound(found, reason, respond);
}

function isFound({ outcome }: CancelTaskResponse): boolean {
  return outcome === CancelOutcome.CANCELLED || outcome === CancelOutcome.TOO_LATE;
}
