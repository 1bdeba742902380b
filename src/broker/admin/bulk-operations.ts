import { create } from '@bufbuild/protobuf';
import { checkGroupKey, fairnessKeyOfGroup } from '../../core/dead-letter-group.ts';
import { deadMailbox, replyMailbox } from '../../core/mailbox-name.ts';
import { checkQualified, isBroadcast } from '../../core/namespace.ts';
import type { ShardMap } from '../../core/placement/shard-map.ts';
import type { Log } from '../../log/log.ts';
import { refusalOf } from '../../obs/internal-errors.ts';
import type { Clock } from '../../std/clock.ts';
import { onValue, promised, succeeded } from '../../std/done.ts';
import { HubError, invalid, toHubError } from '../../std/errors.ts';
import type * as pb from '../../wire/gen/agenthub/v1/admin_pb.ts';
import {
  Admin,
  CancelTasksResponseSchema,
  ImportTasksResponseSchema,
  PurgeMailboxResponseSchema,
  ReplayDeadLettersResponseSchema,
} from '../../wire/gen/agenthub/v1/admin_pb.ts';
import { FINGERPRINT_LEVEL, KEY_FILTER_LEVEL, SURVIVOR_LEVEL } from '../../wire/feature-level.ts';
import { byPartition, idGroupEntry } from '../../wire/records/id-group.ts';
import { requireFeature } from '../base/feature-gate.ts';
import type { DuplicateReports } from '../ingress/batch-ack.ts';
import { BatchAck } from '../ingress/batch-ack.ts';
import { hasSurvivors } from '../ingress/extension-check.ts';
import type { Ingress } from '../ingress/ingress.ts';
import { importedIds, TaskImporter } from '../ingress/task-importer.ts';
import type { Owner } from '../owner/owner.ts';
import type { Migrations } from '../queries/migrations.ts';
import { checkStepReplay, merged } from '../repair/step-replay-messages.ts';
import { StepReplayCall } from '../repair/step-replay.ts';
import { rpcMethodOf } from '../rpc/method.ts';
import type { Router } from '../rpc/router.ts';
import type { PartialResponses, ShardRpc } from '../rpc/shard-rpc.ts';
import type { BulkOperation, Refused } from '../repair/bulk.ts';
import { purge, purgeHeldBack, replay } from '../repair/bulk.ts';
import { cancelByKey } from '../repair/cancel-by-key.ts';
import type { ReplaySurvey } from '../trees/replay-survey.ts';

interface BulkBroker {
  readonly cluster: { readonly level: number };
  readonly router: Router;
  readonly log: Log;
  readonly ingress: Ingress;
  readonly migrations: Migrations;
  readonly shardMap: ShardMap;
  readonly replaySurvey: ReplaySurvey;
  servedHere(mailbox: string): Owner;
}

/** Replays, purges and imports many tasks at once, on whichever brokers own them. */
export class BulkOperations {
  private readonly broker: BulkBroker;
  private readonly replayRpc: ShardRpc<pb.ReplayDeadLettersRequest, pb.ReplayDeadLettersResponse>;
  private readonly stepReplayRpc: ShardRpc<pb.ReplayFromStepRequest, pb.ReplayFromStepResponse>;
  private readonly purgeRpc: ShardRpc<pb.PurgeMailboxRequest, pb.PurgeMailboxResponse>;
  private readonly purgeHeldBackRpc: ShardRpc<pb.PurgeMailboxRequest, pb.PurgeMailboxResponse>;
  private readonly cancelRpc: ShardRpc<pb.CancelTasksRequest, pb.CancelTasksResponse>;

  constructor(broker: BulkBroker, clock: Clock) {
    const { router } = broker;
    this.broker = broker;
    this.replayRpc = router.defineShardRpc(
      rpcMethodOf(Admin.method.replayDeadLetters),
      false,
      (request, _owners, done) =>
        replay(broker, clock, request, (replayed, { skipped, unconfirmed, unraised, reruns }, error) =>
          error
            ? done(error, undefined)
            : done(
                undefined,
                create(ReplayDeadLettersResponseSchema, {
                  replayed: BigInt(replayed),
                  skipped: BigInt(skipped.count),
                  warning: skipped.count > 0 ? skippedWarning(skipped) : '',
                  skippedReruns: BigInt(reruns),
                  unconfirmed: BigInt(unconfirmed.count),
                  unconfirmedReason: unconfirmed.reason,
                  unraised: BigInt(unraised.count),
                  unraisedReason: unraised.reason,
                }),
              ),
        ),
    );
    this.stepReplayRpc = router.defineShardRpc(
      rpcMethodOf(Admin.method.replayFromStep),
      false,
      (request, _owners, done) => new StepReplayCall(broker, clock, request).run(done),
    );
    this.purgeRpc = router.defineShardRpc(
      rpcMethodOf(Admin.method.purgeMailbox),
      false,
      (request, _owners, done) =>
        purge(broker, clock, request, (purged) =>
          done(undefined, create(PurgeMailboxResponseSchema, { purged: BigInt(purged) })),
        ),
    );
    this.cancelRpc = router.defineShardRpc(
      rpcMethodOf(Admin.method.cancelTasks),
      false,
      (request, owners, done) =>
        cancelByKey(
          owners,
          clock,
          request,
          onValue(done, (count) =>
            done(undefined, create(CancelTasksResponseSchema, { cancelled: BigInt(count) })),
          ),
        ),
    );
    this.purgeHeldBackRpc = router.defineShardRpc(
      { ...rpcMethodOf(Admin.method.purgeMailbox), name: 'PurgeHeldBack' },
      false,
      (request, owners, done) =>
        purgeHeldBack(owners, clock, request, (purged) =>
          done(undefined, create(PurgeMailboxResponseSchema, { purged: BigInt(purged) })),
        ),
    );
  }

  /** Requeues dead letters in their source mailbox. @throws HubError `precondition` if some stay for `confirm` or `budget`. */
  async replay(request: pb.ReplayDeadLettersRequest): Promise<pb.ReplayDeadLettersResponse> {
    this.checkFilters(request);
    const { budget } = request;
    this.checkBudget(budget);
    const responses = await this.callPartitions(this.replayRpc, request);
    const replayed = responses.reduce((sum, response) => sum + response.replayed, 0n);
    const skipped = responses.reduce((sum, response) => sum + response.skipped, 0n);
    const [first = '', ...more] = responses.flatMap((response) => response.warning || []);
    const stayed = more.length > 0 ? `${first}. Other partitions have such tasks too` : first;
    const skippedReruns = responses.reduce((sum, response) => sum + response.skippedReruns, 0n);
    const warning = [rerunWarning(skippedReruns), stayed].filter(Boolean).join('; ');
    const others =
      replayed + skipped + skippedReruns > 0n
        ? `replayed ${replayed}${warning && ` (${warning})`}, but `
        : '';
    const unconfirmed = responses.filter((response) => response.unconfirmed > 0n);
    // An error, because a client could overlook a count in the response, and report success.
    if (unconfirmed.length > 0) throw confirmationNeeded(others, unconfirmed);
    const unraised = responses.filter((response) => response.unraised > 0n);
    if (unraised.length > 0) throw budgetRefused(others, unraised, budget);
    return create(ReplayDeadLettersResponseSchema, { replayed, skipped, skippedReruns, budget, warning });
  }

  /** See `Admin.ReplayFromStep`. */
  async replayFromStep(request: pb.ReplayFromStepRequest): Promise<pb.ReplayFromStepResponse> {
    checkStepReplay(request);
    this.checkFilters(request);
    this.checkBudget(request.budget);
    return merged(await this.callPartitions(this.stepReplayRpc, request), request);
  }

  /** Removes tasks from a mailbox. */
  async purge(request: pb.PurgeMailboxRequest): Promise<pb.PurgeMailboxResponse> {
    if (hasFilters(request) && !request.mailbox.startsWith(deadMailbox('')))
      throw invalid('mailbox', 'group and until_ms select only dead letters; name "dead:<mailbox>"');
    this.checkFilters(request);
    const responses = [
      ...(await this.purgeOtherShards(request)),
      ...(await this.callPartitions(this.purgeRpc, request)),
    ];
    const purged = responses.reduce((sum, response) => sum + response.purged, 0n);
    return create(PurgeMailboxResponseSchema, { purged });
  }

  /** See `Admin.CancelTasks`. */
  async cancel(request: pb.CancelTasksRequest): Promise<pb.CancelTasksResponse> {
    const { shardMap, migrations } = this.broker;
    const { mailbox, fairnessKey } = request;
    checkQualified(mailbox, 'mailbox');
    this.checkFairnessKey(fairnessKey);
    await promised((done) => migrations.afterMigration(mailbox, done));
    // A running task stays in its shard when the placement rules change.
    const responses = shardMap.neverHadRules
      ? [
          await promised<pb.CancelTasksResponse>((done) =>
            this.cancelRpc.call(shardMap.shardOf(mailbox), request, done),
          ),
        ]
      : await promised<readonly pb.CancelTasksResponse[]>((done) => this.cancelRpc.callAll(request, done));
    const cancelled = responses.reduce((sum, response) => sum + response.cancelled, 0n);
    return create(CancelTasksResponseSchema, { cancelled });
  }

  /** Appends tasks that were exported from another cluster. */
  import(
    { tasks }: Pick<pb.ImportTasksRequest, 'tasks'>,
    duplicates?: DuplicateReports,
  ): Promise<pb.ImportTasksResponse> {
    const { broker } = this;
    const importer = new TaskImporter(broker.log.generation, broker.shardMap);
    return new Promise((resolve) => {
      const ack = new BatchAck(tasks.length, ({ refused }) => {
        const refusals = refused.map(({ index, error }) => refusalOf(index, error));
        resolve(create(ImportTasksResponseSchema, { refused: refusals }));
      });
      for (const [index, task] of tasks.entries()) {
        try {
          const entry = importer.convert(
            broker.cluster.level < FINGERPRINT_LEVEL ? { ...task, fingerprint: 0n } : task,
          );
          if (broker.cluster.level < SURVIVOR_LEVEL && hasSurvivors(task))
            requireFeature(broker.cluster.level, SURVIVOR_LEVEL, 'extensions');
          broker.ingress.import(entry, index, ack, duplicates);
        } catch (error) {
          ack.refuse(index, toHubError(error));
        }
      }
    });
  }

  /** Adds `BackupItem.ended_ids`. At feature level 6, no shard keeps chosen ids. */
  async importIds(encoded: Uint8Array): Promise<void> {
    const { cluster, log, shardMap, ingress } = this.broker;
    if (cluster.level < FINGERPRINT_LEVEL) return;
    const group = importedIds(encoded, log.generation);
    const parts = [...byPartition(shardMap, group)].flatMap(([mailbox, part]) => {
      const imported = { mailbox, type: '', entry: idGroupEntry(part) };
      const shards = isBroadcast(mailbox) ? [...Array(log.shards).keys()] : [shardMap.shardOf(mailbox)];
      return shards.map((shard) => ({ shard, imported }));
    });
    await succeeded((done) => {
      const ack = new BatchAck(parts.length, ({ refused }) => done(refused[0]?.error));
      for (const [index, { shard, imported }] of parts.entries())
        ingress.importIds(shard, imported, index, ack);
    });
  }

  private async purgeOtherShards(
    request: pb.PurgeMailboxRequest,
  ): Promise<readonly pb.PurgeMailboxResponse[]> {
    const { broker } = this;
    const isInOneShard = broker.shardMap.neverHadRules && !request.mailbox.startsWith(replyMailbox(''));
    if (isInOneShard) return [];
    await promised((done) => broker.migrations.afterMigration(request.mailbox, done));
    const { responses } = await promised<PartialResponses<pb.PurgeMailboxResponse>>((done) =>
      this.purgeHeldBackRpc.callAvailable(request, done),
    );
    return responses;
  }

  private checkBudget(budget: bigint): void {
    if (budget > Number.MAX_SAFE_INTEGER)
      throw invalid('budget', `must be at most ${Number.MAX_SAFE_INTEGER}`);
  }

  private checkFilters({ group }: BulkOperation): void {
    const fairnessKey = fairnessKeyOfGroup(group);
    if (fairnessKey !== undefined) this.checkFairnessKey(fairnessKey);
    else if (group !== '') checkGroupKey(group);
  }

  private checkFairnessKey(fairnessKey: string): void {
    if (fairnessKey === '') throw invalid('fairness_key', 'must not be empty');
    requireFeature(this.broker.cluster.level, KEY_FILTER_LEVEL, 'fairness_key');
  }

  /** Calls the owner of each partition of the mailbox, once all its tasks have arrived there. */
  private async callPartitions<Request extends { readonly mailbox: string }, Response>(
    rpc: ShardRpc<Request, Response>,
    request: Request,
  ): Promise<readonly Response[]> {
    const { broker } = this;
    await promised((done) => broker.migrations.afterMigration(request.mailbox, done));
    const call = (mailbox: string): Promise<Response> =>
      promised((done) => rpc.call(broker.shardMap.shardOf(mailbox), { ...request, mailbox }, done));
    return Promise.all(broker.shardMap.partitions(request.mailbox).map(call));
  }
}

function skippedWarning({ count, reason }: Refused['skipped']): string {
  return `skipped ${count === 1 ? '1 dead letter:' : `${count} dead letters, such as`} ${reason}`;
}

function rerunWarning(count: bigint): string {
  const subject = count === 1n ? '1 dead letter that was' : `${count} dead letters that were`;
  return count === 0n ? '' : `skipped ${subject} run again; to replay such a task, name its id and confirm`;
}

function confirmationNeeded(others: string, responses: readonly pb.ReplayDeadLettersResponse[]): HubError {
  const count = responses.reduce((sum, { unconfirmed }) => sum + unconfirmed, 0n);
  const subject =
    count === 1n
      ? '1 dead letter needs a confirmation:'
      : `${count} dead letters need a confirmation, such as`;
  const advice = 'If that is acceptable, confirm the replay';
  // The longest reason names the most kinds of risks.
  const [reason] = responses.map((one) => one.unconfirmedReason).sort((a, b) => b.length - a.length);
  return new HubError('precondition', `${others}${subject} ${reason}. ${advice}`, { field: 'confirm' });
}

function budgetRefused(
  others: string,
  responses: readonly pb.ReplayDeadLettersResponse[],
  budget: bigint,
): HubError {
  const count = responses.reduce((sum, { unraised }) => sum + unraised, 0n);
  const subject = count === 1n ? '1 dead letter:' : `${count} dead letters, such as`;
  const problem = budget > 0n ? "this budget can't help" : 'a budget is needed for';
  const message = `${others}${problem} ${subject} ${responses[0]!.unraisedReason}`;
  return new HubError('precondition', message, { field: 'budget' });
}

function hasFilters({ group, untilMs }: BulkOperation): boolean {
  return group !== '' || untilMs !== 0n;
}
