import { create } from '@bufbuild/protobuf';
import { checkQualified } from '../../core/namespace.ts';
import type { Clock } from '../../std/clock.ts';
import { HubError, toHubError } from '../../std/errors.ts';
import {
  Broker as BrokerDescriptor,
  CancelTaskRequestSchema,
  CancelTaskResponseSchema,
} from '../../wire/gen/agenthub/v1/broker_pb.ts';
import type { CancelTaskRequest, CancelTaskResponse } from '../../wire/gen/agenthub/v1/broker_pb.ts';
import { CancelOutcome } from '../../wire/gen/agenthub/v1/session_pb.ts';
import { allToEnd } from '../owner/read-barrier.ts';
import { PendingTransition } from '../owner/uncommitted.ts';
import type { Owner } from '../owner/owner.ts';
import type { Done } from '../../std/done.ts';
import { rpcMethodOf } from '../rpc/method.ts';
import type { Router, ShardRpc } from '../rpc/router.ts';
import { cancelFound, findInLanes, isSent } from './views.ts';

/** The outcome, between brokers only, for a task that is being migrated between shards. */
const MOVING = CancelOutcome.UNSPECIFIED;
/** The retry interval for a task that is being migrated, in milliseconds. */
const AGAIN_MS = 50;
/** How long to wait for a migration, in milliseconds. */
const PATIENCE_MS = 3000;

/** The part of the broker that cancellations need. */
export interface Placed {
  readonly atlas: { readonly isUntouched: boolean };
  readonly shards: { owner(shard: number): Owner | undefined };
  mailboxOf(mailbox: string, id: string): string;
  shardOf(mailbox: string): number;
}

/** Cancels tasks, whichever broker owns their mailbox. */
export class Cancellations {
  private readonly broker: Placed;
  private readonly clock: Clock;
  private readonly question: ShardRpc<CancelTaskRequest, CancelTaskResponse>;

  constructor(router: Router, broker: Placed) {
    this.broker = broker;
    this.clock = router.options.clock;
    this.question = router.defineShardRpc(
      rpcMethodOf(BrokerDescriptor.method.cancelTask),
      false,
      (request, shards, done) => {
        const owners = shards.map((shard) => broker.shards.owner(shard)!);
        const answer = (outcome: CancelOutcome): void =>
          done(undefined, create(CancelTaskResponseSchema, { outcome }));
        cancelHere(owners, request, (outcome) => {
          if (outcome !== CancelOutcome.NOT_FOUND) return answer(outcome);
          // The task may have been acknowledged but not read from the log yet.
          allToEnd(owners, (error) => {
            if (error) done(error, undefined);
            else cancelHere(owners, request, answer);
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
    this.look(mailbox, taskId, reason, PATIENCE_MS, done);
  }

  private look(
    mailbox: string,
    taskId: string,
    reason: string,
    patienceMs: number,
    done: Done<CancelOutcome>,
  ): void {
    const { broker, question, clock } = this;
    const at = broker.mailboxOf(mailbox, taskId);
    const request = create(CancelTaskRequestSchema, { mailbox: at, taskId, reason });
    question.ofShard(broker.shardOf(at), request, (error, response) => {
      if (error) return done(error, undefined);
      if (knows(response) || broker.atlas.isUntouched) return done(undefined, response.outcome);
      // The task may still be migrating to its mailbox's new shard, or be leased in the old one.
      question.ofAll(
        request,
        (unasked, responses) => {
          if (unasked) return done(unasked, undefined);
          const outcomes = responses.map(({ outcome }) => outcome);
          if (responses.some(knows) || !outcomes.includes(MOVING))
            done(undefined, responses.find(knows)?.outcome ?? CancelOutcome.NOT_FOUND);
          else if (patienceMs <= 0) done(stillMoving(), undefined);
          else clock.after(AGAIN_MS, () => this.look(mailbox, taskId, reason, patienceMs - AGAIN_MS, done));
        },
        knows,
      );
    });
  }
}

function cancelHere(
  owners: readonly Owner[],
  { mailbox, taskId, reason }: CancelTaskRequest,
  answer: (outcome: CancelOutcome) => void,
): void {
  const found = findInLanes(owners, mailbox, taskId);
  const isMoving = found
    ? 'slot' in found && found.owner.decisions.decided[found.slot] === PendingTransition.moving
    : isSent(owners, mailbox, taskId);
  if (isMoving) answer(MOVING);
  else cancelFound(found, reason, answer);
}

function knows({ outcome }: CancelTaskResponse): boolean {
  return outcome === CancelOutcome.CANCELLED || outcome === CancelOutcome.TOO_LATE;
}

function stillMoving(): HubError {
  return new HubError('unavailable', 'the task is being moved to another shard; try again', {
    retryAfterMs: 1000,
  });
}
