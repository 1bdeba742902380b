import { bareName } from '../../core/namespace.ts';
import { Outcome } from '../../core/shard/state.ts';
import { checkUnambiguous, USE_UNIQUE_IDS } from '../../core/task-name.ts';
import type { Clock } from '../../std/clock.ts';
import type { Done } from '../../std/done.ts';
import { onValue, promised } from '../../std/done.ts';
import { peerReader } from '../../wire/codec/bounded-reader.ts';
import { ByteWriter } from '../../wire/codec/bytes.ts';
import type { ProgressReport, ResultReport } from '../../wire/eventbus/reports.ts';
import {
  resultPayloadOf,
  nativeProgress,
  nativeResult,
  outcomeOf,
  readProgress,
  readResult,
} from '../../wire/eventbus/reports.ts';
import { MAX_ID_BYTES } from '../../wire/native/tasks/task-scan.ts';
import { PendingTransition } from '../owner/log/uncommitted.ts';
import type { Owner } from '../owner/owner.ts';
import { recipientOf } from '../owner/base/task-fields.ts';
import type { Codec, Scoped } from '../rpc/method.ts';
import { scoped, text } from '../rpc/method.ts';
import type { Router } from '../rpc/router.ts';
import type { ShardRpc } from '../rpc/shard-rpc.ts';
import type { ProgressFanout } from '../sessions/progress.ts';
import type { DeliveryLocation } from './settle-by-id.ts';
import {
  settleById,
  findTarget,
  endsTask,
  findDeliveries,
  isCapability,
  requesterOf,
} from './settle-by-id.ts';
import type { MailboxLocator, TaskCall, TaskResponse } from './task-rpc.ts';
import { Presence, TaskRpc } from './task-rpc.ts';
import { baseOf } from './views.ts';

type Report = ResultReport | ProgressReport;

/** A report, and the mailbox in which its task is expected. */
interface Addressed<T extends Report> {
  readonly mailbox: string;
  readonly report: T;
}

/** What became of a report. `late` means that the task had already ended with another outcome, or has events. */
export const ReportStatus = { unknown: 0, accepted: 1, late: 2 } as const;
/** One of the values above. */
export type ReportStatus = (typeof ReportStatus)[keyof typeof ReportStatus];

/** Submits a report to a task that is not in the shard of its mailbox. */
type Follow = (mailbox: string) => Promise<ReportStatus>;

/** The sender of a report. */
export interface Reporter {
  readonly namespace: string;
  /** The qualified mailbox of the executor; `undefined` if the name of the executor is not an agent id. */
  readonly ownMailbox: string | undefined;
  /** Whether the sender may report on the tasks of a qualified mailbox. */
  readonly owns: (mailbox: string) => boolean;
}

/** The parts of the broker that {@link TaskReports} uses. */
export interface ReportsBroker extends MailboxLocator {
  readonly router: Router;
  readonly progress: ProgressFanout;
  servedHere(mailbox: string): Owner;
}

/**
 * Passes results and progress that name a task id instead of a lease to the owner of the task.
 *
 * A report refers to the task with that id in the executor's own mailbox. If there is none, the report refers to a task
 * in any mailbox that was delivered without a lease, preferably one without a result. It is refused if several
 * capabilities await a result with that id.
 */
export class TaskReports {
  private readonly broker: ReportsBroker;
  private readonly clock: Clock;
  private readonly resultRpc: ShardRpc<Addressed<ResultReport>, ReportStatus>;
  private readonly movedResultRpc: TaskRpc<ResultReport, ReportStatus>;
  private readonly progressRpc: ShardRpc<Addressed<ProgressReport>, ReportStatus>;
  private readonly locateRpc: ShardRpc<Scoped<string>, DeliveryLocation[]>;

  constructor(broker: ReportsBroker, clock: Clock) {
    const { router } = broker;
    this.broker = broker;
    this.clock = clock;
    this.resultRpc = router.defineShardRpc(
      { name: 'ReportResult', request: reportCodec(readResult), response: statusCodec },
      false,
      (request, _owners, done) => this.applyResult(broker.servedHere(request.mailbox), request, done),
    );
    this.movedResultRpc = new TaskRpc(
      router,
      broker,
      {
        name: 'ReportMovedResult',
        request: { write: ({ request }) => request, read: readResult },
        response: statusCodec,
      },
      (call, done) => this.applyMovedResult(call, done),
      { idempotent: false },
    );
    this.progressRpc = router.defineShardRpc(
      { name: 'ReportProgress', request: reportCodec(readProgress), response: statusCodec },
      false,
      (request, _owners, done) => done(undefined, this.applyProgress(request)),
    );
    this.locateRpc = router.defineShardRpc(
      { name: 'AwaitedIn', request: scoped(text), response: locationCodec },
      true,
      ({ namespace, request: id }, owners, done) => done(undefined, findDeliveries(owners, namespace, id)),
    );
  }

  /** Ends a task with a result. */
  result(report: ResultReport, reporter: Reporter): Promise<ReportStatus> {
    return this.forwardToOwner(this.resultRpc, report, reporter, (mailbox) =>
      this.followTask(mailbox, report),
    );
  }

  /** Passes progress to the requester of its task. */
  progress(report: ProgressReport, reporter: Reporter): Promise<ReportStatus> {
    return this.forwardToOwner(this.progressRpc, report, reporter);
  }

  private async forwardToOwner<T extends Report>(
    rpc: ShardRpc<Addressed<T>, ReportStatus>,
    report: T,
    { namespace, ownMailbox, owns }: Reporter,
    follow?: Follow,
  ): Promise<ReportStatus> {
    const id = report.message.taskId;
    if (Buffer.byteLength(id) > MAX_ID_BYTES) return ReportStatus.unknown;
    const callOwner = (mailbox: string): Promise<ReportStatus> =>
      promised((done) => rpc.call(this.broker.shardOf(mailbox), { mailbox, report }, done));
    if (ownMailbox !== undefined) {
      const reportStatus = await callOwner(ownMailbox);
      if (reportStatus !== ReportStatus.unknown) return reportStatus;
    }
    const found = await this.locate(id, namespace, owns);
    const reportStatus = found ? await callOwner(found.mailbox) : ReportStatus.unknown;
    const mailbox = found?.mailbox ?? ownMailbox;
    if (reportStatus !== ReportStatus.unknown || mailbox === undefined || !follow) return reportStatus;
    return follow(mailbox);
  }

  /** Finds the task that a report refers to, among those that were delivered without a lease. */
  private async locate(
    id: string,
    namespace: string,
    owns: Reporter['owns'],
  ): Promise<DeliveryLocation | undefined> {
    const awaits = ({ mailbox, hasResult }: DeliveryLocation): boolean => !hasResult && owns(mailbox);
    const early: DeliveryLocation[] = [];
    const isEnough = (response: DeliveryLocation[]): boolean => {
      early.push(...response);
      return response.some((one) => awaits(one) && !isCapability(one.mailbox));
    };
    const responses = await promised<readonly DeliveryLocation[][]>((done) =>
      this.locateRpc.callAll({ namespace, request: id }, done, isEnough),
    ).catch((error: unknown) => {
      // An unavailable shard must not refuse the results of all other shards.
      if (early.some(awaits)) return [early];
      throw error;
    });
    const locations = responses.flat();
    const capabilities = locations.filter((one) => awaits(one) && isCapability(one.mailbox));
    checkUnambiguous(
      id,
      capabilities.map(({ mailbox }) => bareName(baseOf(mailbox))),
      USE_UNIQUE_IDS,
    );
    return locations.find(awaits) ?? locations.find(({ mailbox }) => owns(mailbox));
  }

  /** After a change of the placement rules, a task or its pending reply may be outside the shard of its mailbox. */
  private async followTask(mailbox: string, report: ResultReport): Promise<ReportStatus> {
    const { taskId: id } = report.message;
    if (this.broker.shardMap.neverHadRules) return ReportStatus.unknown;
    const { value } = await promised<TaskResponse<ReportStatus>>((done) =>
      this.movedResultRpc.call({ mailbox, id }, report, done),
    );
    return value ?? ReportStatus.unknown;
  }

  private applyMovedResult(call: TaskCall<ResultReport>, done: Done<TaskResponse<ReportStatus>>): void {
    const { mailbox, id, argument: report } = call;
    const found = call.find();
    if (
      found &&
      'slot' in found &&
      found.owner.log.uncommitted.transition[found.slot] === PendingTransition.migrating
    )
      return done(undefined, { presence: Presence.moving });
    const owner = call.owners.find((one) => findTarget(one, mailbox, id));
    if (!owner) return done(undefined, { presence: Presence.unknown });
    this.applyResult(
      owner,
      { mailbox, report },
      onValue(done, (value) => done(undefined, { presence: Presence.here, value })),
    );
  }

  private applyResult(
    owner: Owner,
    { mailbox, report: result }: Addressed<ResultReport>,
    done: Done<ReportStatus>,
  ): void {
    const { clock } = this;
    const { taskId, executorAgentId: executor, status, errorMessage } = result.message;
    const target = findTarget(owner, mailbox, taskId);
    const outcome = outcomeOf(status);
    if (!target) return done(undefined, ReportStatus.unknown);
    // Repeating the same outcome is idempotent.
    const isRepeat = target.state === 'ended' && target.outcome === outcome && outcome !== 0;
    if (target.state === 'ended')
      return done(undefined, isRepeat ? ReportStatus.accepted : ReportStatus.late);
    const { requester, ...task } = requesterOf(target)!;
    const durable = (): void => done(undefined, ReportStatus.accepted);
    if (target.state === 'awaited' || outcome === 0) {
      if (requester === '') return durable();
      const awaited =
        target.state === 'awaited'
          ? target.awaited
          : { mailbox: task.to, type: task.type, requester: recipientOf(owner.state, target.slot) };
      const native = nativeResult(result, { ...task, requester, now: clock.now() });
      const ends = endsTask(owner, mailbox, taskId, executor);
      owner.tasks.replies.resolve(taskId, awaited, ends ? outcome : 0, native, clock.now());
      return owner.settled(durable);
    }
    // Only the holder of the lease may end a task with events, with any outcome.
    if (owner.streams.events.count(target.slot) > 0) return done(undefined, ReportStatus.late);
    const by = { executor, payload: resultPayloadOf(result.bytes) };
    const inTime =
      outcome === Outcome.cancelled
        ? owner.tasks.transitions.cancel(target.slot, errorMessage, clock.now())
        : settleById(owner, target.slot, outcome === Outcome.succeeded, errorMessage, by, clock.now());
    if (inTime) owner.settled(durable);
    else done(undefined, ReportStatus.late);
  }

  private applyProgress({ mailbox, report: progress }: Addressed<ProgressReport>): ReportStatus {
    const { broker, clock } = this;
    const target = findTarget(broker.servedHere(mailbox), mailbox, progress.message.taskId);
    if (!target) return ReportStatus.unknown;
    const by = requesterOf(target);
    const task = target.state === 'live' ? target : undefined;
    if (by) broker.progress.publish(nativeProgress(progress, { ...by, now: clock.now() }), by.origin, task);
    return ReportStatus.accepted;
  }
}

function reportCodec<T extends Report>(read: (request: Buffer) => T): Codec<Addressed<T>> {
  return {
    write({ mailbox, report: { request } }) {
      const writer = new ByteWriter(mailbox.length + request.length + 16);
      writer.longText(mailbox);
      writer.bytes(request);
      return writer.take();
    },
    read(written) {
      const reader = peerReader('a report', written);
      const mailbox = reader.longText();
      return { mailbox, report: read(written.subarray(reader.at)) };
    },
  };
}

const statusCodec: Codec<ReportStatus> = {
  write: (value) => Buffer.of(value),
  read: ([value]) =>
    value === ReportStatus.accepted || value === ReportStatus.late ? value : ReportStatus.unknown,
};
/** One mailbox per line, after an empty line if the task already has a result. Mailbox names can't contain line feeds. */
const locationCodec: Codec<DeliveryLocation[]> = {
  write: (all) =>
    Buffer.from(all.map(({ mailbox, hasResult }) => `${hasResult ? '\n' : ''}${mailbox}`).join('\n')),
  read(written) {
    const lines = written.toString().split('\n');
    return lines.filter(Boolean).map((mailbox) => ({ mailbox, hasResult: lines[0] === '' }));
  },
};
