import type { Place } from '../../broker/tasks/settle-by-id.ts';
import { answer, askedIn, endsTask, placeIn, requesterOf } from '../../broker/tasks/settle-by-id.ts';
import type { Broker } from '../../broker/broker.ts';
import { recipientOf } from '../../broker/owner/task-fields.ts';
import type { Done } from '../../std/done.ts';
import type { Codec, Scoped } from '../../broker/rpc/method.ts';
import { nothing, scoped, text } from '../../broker/rpc/method.ts';
import type { BrokerRpc, ShardRpc } from '../../broker/rpc/router.ts';
import { qualified } from '../../core/namespace.ts';
import { Outcome } from '../../core/shard/state.ts';
import { BROADCAST, checkAgentId } from '../../core/mailbox-name.ts';
import type { Clock } from '../../std/clock.ts';
import { HubError, limitReached } from '../../std/errors.ts';
import { ByteWriter } from '../../wire/codec/bytes.ts';
import { MAX_ID_BYTES } from '../../wire/native/task-scan.ts';
import {
  answerOf,
  nativeProgress,
  nativeResult,
  outcomeOf,
  readProgress,
  readResult,
} from '../../wire/eventbus/reports.ts';
import { BoundedReader } from '../../wire/codec/bounded-reader.ts';
import type { Caller } from '../../auth/access-control.ts';
import { promised } from '../../std/done.ts';
import type { ProgressReport, ResultReport } from '../../wire/eventbus/reports.ts';
import type { Subscriptions } from '../sessions/subscriptions.ts';

/** The timeout for broadcasting the result of an unknown task to the other brokers, in milliseconds. */
const FOR_ALL_MS = 2000;

/** The dependencies of {@link SettleById}. */
export interface ReportsOptions {
  readonly broker: Broker;
  readonly clock: Clock;
  /** The maximum size of a report, in bytes. */
  readonly taskBytes: number;
  readonly subscriptions: Pick<Subscriptions, 'broadcastResult'>;
}

type Report = ResultReport | ProgressReport;

/** A report, and the mailbox in which its task is expected. */
interface Addressed<T extends Report> {
  readonly mailbox: string;
  readonly report: T;
}

/** What became of a report. `late` means that the task had already ended with another outcome. */
const Fate = { unknown: 0, taken: 1, late: 2 } as const;
type Fate = (typeof Fate)[keyof typeof Fate];

/**
 * Handles results and progress that name a task id and an executor instead of a lease.
 *
 * A report refers to the task with that id in the executor's own mailbox. If there is none, it refers to a task in any
 * mailbox that was delivered without a lease, preferably one without a result. If there is none either, the report is
 * broadcast to all subscriptions of the namespace.
 */
export class SettleById {
  private readonly options: ReportsOptions;
  private readonly results: ShardRpc<Addressed<ResultReport>, Fate>;
  private readonly progresses: ShardRpc<Addressed<ProgressReport>, Fate>;
  private readonly places: ShardRpc<Scoped<string>, Place | undefined>;
  private readonly strays: BrokerRpc<Scoped<Buffer>, undefined>;

  constructor(options: ReportsOptions) {
    const { broker, clock, subscriptions } = options;
    const { router } = broker;
    this.options = options;
    this.results = router.defineShardRpc(
      { name: 'ReportResult', request: reportOf(readResult), response: fate },
      false,
      (request, _shards, done) => this.resultHere(request, done),
    );
    this.progresses = router.defineShardRpc(
      { name: 'ReportProgress', request: reportOf(readProgress), response: fate },
      false,
      (request, _shards, done) => done(undefined, this.progressHere(request)),
    );
    this.places = router.defineShardRpc(
      { name: 'AwaitedIn', request: scoped(text), response: place },
      true,
      ({ namespace, request: id }, shards, done) =>
        done(
          undefined,
          placeIn(
            shards.flatMap((shard) => broker.shards.owner(shard) ?? []),
            namespace,
            id,
          ),
        ),
    );
    this.strays = router.toBrokers(
      { name: 'ResultForAll', request: scoped(bytes), response: nothing },
      ({ namespace, request }, done) => {
        const report = readResult(request);
        const result = nativeResult(report, { to: '', type: '', requester: '', now: clock.now() });
        subscriptions.broadcastResult(namespace, report.message.taskId, result);
        done(undefined, undefined);
      },
    );
  }

  /** Ends a task with a result. Resolves with false if the task has already ended differently. */
  async result(report: ResultReport, caller: Caller): Promise<boolean> {
    this.checkSize(report.bytes, 'result');
    const taken = await this.take(this.results, report, caller);
    const { namespace } = caller.names;
    if (taken === Fate.unknown)
      this.strays.ofEach({ namespace, request: report.request }, FOR_ALL_MS, () => {});
    return taken !== Fate.late;
  }

  /** Passes progress to the requester of its task. */
  async progress(report: ProgressReport, caller: Caller): Promise<void> {
    const { broker, clock } = this.options;
    this.checkSize(report.bytes, 'progress');
    if ((await this.take(this.progresses, report, caller)) !== Fate.unknown) return;
    const { namespace } = caller.names;
    // Carries the namespace, even if there is no executor.
    const to = qualified(namespace, report.message.executorAgentId);
    broker.progress.passToAll(namespace, nativeProgress(report, { to, requester: '', now: clock.now() }));
  }

  /**
   * Authorizes a report, and passes it to the owner of its task. Returns `unknown` if there is no such task.
   *
   * @throws HubError `permission` if the caller may not act as the executor, or `not_found` if the task is unknown and
   * the caller may not broadcast.
   */
  private async take<T extends Report>(
    question: ShardRpc<Addressed<T>, Fate>,
    report: T,
    caller: Caller,
  ): Promise<Fate> {
    const { taskId: id, executorAgentId } = report.message;
    const executor = caller.names.qualify(executorAgentId, 'executor_agent_id');
    const permissions = caller.currentPermissions();
    if (permissions.limited) caller.require({ verb: 'be', resource: executor }, 'executor_agent_id');
    const taken = await this.takeFrom(question, report, caller);
    if (taken !== Fate.unknown || permissions.reaches(BROADCAST)) return taken;
    throw new HubError('not_found', `there is no task ${id} that ${executor} could report on`, {
      field: 'task_id',
    });
  }

  private async takeFrom<T extends Report>(
    question: ShardRpc<Addressed<T>, Fate>,
    report: T,
    caller: Caller,
  ): Promise<Fate> {
    const { broker } = this.options;
    const { names } = caller;
    const permissions = caller.currentPermissions();
    const { taskId: id, executorAgentId: executor } = report.message;
    if (Buffer.byteLength(id) > MAX_ID_BYTES) return Fate.unknown;
    const ask = (mailbox: string): Promise<Fate> =>
      promised((done) => question.ofShard(broker.shardOf(mailbox), { mailbox, report }, done));
    if (isAgentId(executor)) {
      const taken = await ask(names.qualify(executor, 'executor_agent_id'));
      if (taken !== Fate.unknown) return taken;
    }
    const awaits = (one: Place | undefined): boolean =>
      one?.answered === false && permissions.owns(one.mailbox);
    const asked = { namespace: names.namespace, request: id };
    const places = await promised<readonly (Place | undefined)[]>((done) =>
      this.places.ofAll(asked, done, awaits),
    );
    const found = places.find(awaits) ?? places.find((one) => one && permissions.owns(one.mailbox));
    return found ? ask(found.mailbox) : Fate.unknown;
  }

  private resultHere({ mailbox, report: result }: Addressed<ResultReport>, done: Done<Fate>): void {
    const { broker, clock } = this.options;
    const { taskId, executorAgentId: executor, status, errorMessage } = result.message;
    const asked = askedIn(broker, mailbox, taskId);
    const outcome = outcomeOf(status);
    if (!asked) return done(undefined, Fate.unknown);
    // Repeating the same outcome is idempotent.
    const again = asked.state === 'ended' && asked.outcome === outcome && outcome !== 0;
    if (asked.state === 'ended') return done(undefined, again ? Fate.taken : Fate.late);
    const { owner } = asked;
    const { requester, ...task } = requesterOf(asked)!;
    const durable = (): void => done(undefined, Fate.taken);
    if (asked.state === 'awaited' || outcome === 0) {
      if (requester === '') return durable();
      const awaited =
        asked.state === 'awaited'
          ? asked.awaited
          : { mailbox: task.to, type: task.type, requester: recipientOf(owner.state, asked.slot) };
      const native = nativeResult(result, { ...task, requester, now: clock.now() });
      const ends = endsTask(owner, mailbox, taskId, executor);
      owner.endings.resolve(taskId, awaited, ends ? outcome : 0, native, clock.now());
      return owner.settled(durable);
    }
    const by = { executor, payload: answerOf(result.bytes) };
    const inTime =
      outcome === Outcome.cancelled
        ? owner.endings.cancel(asked.slot, errorMessage, clock.now())
        : answer(owner, asked.slot, outcome === Outcome.succeeded, errorMessage, by, clock.now());
    if (inTime) owner.settled(durable);
    else done(undefined, Fate.late);
  }

  private progressHere({ mailbox, report: progress }: Addressed<ProgressReport>): Fate {
    const { broker, clock } = this.options;
    const asked = askedIn(broker, mailbox, progress.message.taskId);
    if (!asked) return Fate.unknown;
    const by = requesterOf(asked);
    if (by) broker.progress.pass(nativeProgress(progress, { ...by, now: clock.now() }), by.origin);
    return Fate.taken;
  }

  private checkSize(bytesOf: Buffer, name: string): void {
    const { taskBytes } = this.options;
    if (bytesOf.length <= taskBytes) return;
    throw limitReached(
      'limits.taskBytes',
      `the ${name} has ${bytesOf.length} bytes; at most ${taskBytes} are accepted`,
    );
  }
}

function isAgentId(name: string): boolean {
  try {
    checkAgentId(name, 'executor');
    return true;
  } catch {
    return false;
  }
}

function reportOf<T extends Report>(read: (request: Buffer) => T): Codec<Addressed<T>> {
  return {
    write({ mailbox, report: { request } }) {
      const writer = new ByteWriter(mailbox.length + request.length + 16);
      writer.longText(mailbox);
      writer.bytes(request);
      return writer.take();
    },
    read(written) {
      const reader = new BoundedReader('a report from another broker');
      reader.open(written, 0, written.length);
      const mailbox = reader.longText();
      return { mailbox, report: read(written.subarray(reader.at)) };
    },
  };
}

const fate: Codec<Fate> = {
  write: (value) => Buffer.of(value),
  read: ([value]) => (value === Fate.taken || value === Fate.late ? value : Fate.unknown),
};
/** The mailbox, preceded by a line feed if the task already has a result. Mailbox names can't contain line feeds. */
const place: Codec<Place | undefined> = {
  write: (one) => Buffer.from(one ? `${one.answered ? '\n' : ''}${one.mailbox}` : ''),
  read(written) {
    const said = written.toString();
    const answered = said.startsWith('\n');
    return said === '' ? undefined : { mailbox: answered ? said.slice(1) : said, answered };
  },
};
const bytes: Codec<Buffer> = { write: (value) => value, read: (written) => written };
