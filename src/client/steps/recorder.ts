import type { MessageInitShape } from '@bufbuild/protobuf';
import { create, toBinary } from '@bufbuild/protobuf';
import { CONVERTED_REPLAY_VERSION, REPLAY_VERSION } from '../../wire/feature-level.ts';
import { JournalEntrySchema } from '../../wire/gen/agenthub/v1/session_pb.ts';
import type { Step } from '../../wire/gen/agenthub/v1/stream_pb.ts';
import { HandOverSchema, StepSchema, StepState } from '../../wire/gen/agenthub/v1/stream_pb.ts';
import type { Content } from '../../wire/gen/agenthub/v1/task_pb.ts';
import type { Chunk } from '../../wire/native/frames/client-batch.ts';
import type { CallName } from './call-name.ts';
import type { RunDependencies, RunHost } from './host.ts';
import type { Journal } from './journal.ts';
import type { HandOver } from './journal/hand-overs.ts';
import type { OutputMatch } from './journal/output-match.ts';
import { markerOf } from './journal/recorded-calls.ts';
import { outerOf } from './step-ids.ts';
import { recordOf } from './step-records.ts';
import type { ReplayWarning } from '../tasks/replay-warning.ts';

type NewEntry = NonNullable<MessageInitShape<typeof JournalEntrySchema>['entry']>;
/** The fields of a step's record. */
export type NewStep = Exclude<MessageInitShape<typeof StepSchema>, Step>;

/** The broker keeps no more warnings of a task, except for one of the kind `unstored`. */
const MAX_WARNINGS = 8;

/** Writes the journal of one run. */
export class Recorder {
  /** Set while entries are unacknowledged. Effects must wait for it, because they may depend on the order. Never rejects. */
  unacknowledged: Promise<void> | undefined;
  private readonly host: RunHost;
  private readonly journal: Journal;
  private readonly deps: RunDependencies;
  private needsHeader: boolean;
  /** Set while readers have chunks that this run has not emitted yet. */
  private match: OutputMatch | undefined;
  /** The writes of a handler that has only started sub-tasks. It needs no journal if no call depends on them. */
  private deferred: (() => unknown)[] | undefined;
  private readonly warnings = new Set<string>();
  private hasDeferredOutcome = false;

  constructor(host: RunHost, journal: Journal, deps: RunDependencies) {
    this.host = host;
    this.journal = journal;
    this.deps = deps;
    this.needsHeader = !host.hasJournal;
    if (this.needsHeader) this.deferred = [];
  }

  /** Whether the task has a journal, or gets one with the next record. */
  get hasBegun(): boolean {
    return this.deferred === undefined;
  }

  /** Call before a step or a wait. */
  begin(): void {
    const { deferred } = this;
    if (deferred === undefined) return;
    this.deferred = undefined;
    // A step that is cut off must get the same idempotency key again, and the same version.
    if (this.host.origin.namespace || this.host.version > 0) this.precedeEffects(this.writeHeader());
    for (const write of deferred) write();
  }

  /** Call before any other effect that may depend on earlier outcomes, or on the version. */
  beginIfNeeded(): void {
    if (this.hasDeferredOutcome || this.host.version > 0) this.begin();
  }

  /** Call before any write into a journal of replay version 1, so that no worker of that version gets the task again. */
  convert(): void {
    void this.writeHeader(CONVERTED_REPLAY_VERSION);
  }

  /** Call before any write. Readers keep their output, unless the run emits something else. */
  keepOutput(match: OutputMatch): void {
    if (match.isComplete) return;
    this.match = match;
    void this.host.writer().addEntry(serialized({ case: 'keepOutput', value: true }));
  }

  /** The chunk that would match next in the step, if any. */
  expectedIn(step: string): Content | undefined {
    return this.match?.expectedIn(step);
  }

  /** Takes the next chunk of the run, if readers have it. Otherwise the caller must write it. */
  matches(chunk: Chunk): boolean {
    const isMatch = this.match?.take(chunk) === true && !this.host.writer().hasStopped;
    if (!isMatch || this.match!.isComplete) this.endMatch();
    return isMatch;
  }

  /** If readers have more than this run has emitted, replaces their output. */
  endMatch(): void {
    const { match } = this;
    this.match = undefined;
    if (match === undefined || match.isComplete) return;
    const writer = this.host.writer();
    void writer.addEntry(serialized({ case: 'keepOutput', value: false }));
    for (const chunk of match.matched) void writer.emitInStep(chunk);
  }

  emit(chunk: Chunk): Promise<void> {
    if (this.matches(chunk)) return Promise.resolve();
    if (this.needsHeader) void this.writeHeader();
    return this.host.writer().emitInStep(chunk);
  }

  /**
   * Records the end of a step, whose `result` may have any size. Resolves when the record is durable or deferred.
   *
   * @param mayRepeatOutput whether a later run may repeat the chunks of this record
   */
  step(fields: NewStep, mayRepeatOutput = true): Promise<void> | undefined {
    if (this.deferred) return void this.defer(() => this.precedeEffects(this.step(fields)!));
    if (this.needsHeader) void this.writeHeader();
    const step = create(StepSchema, fields);
    // The output of a step is what readers have of it at its record.
    if (this.match?.steps.has(step.id) && (mayRepeatOutput || step.chunkCount > 0)) this.endMatch();
    step.resultBytes = step.result.length;
    if (step.state !== StepState.SUCCEEDED || step.id.includes('/')) {
      const number = this.journal.nextNumber();
      if (step.id.includes('/')) this.journal.calls.add({ case: 'step', value: step }, number);
      this.journal.addStep(step, number, [step.result]);
    }
    return this.host.writer().record(recordOf(step, this.deps.session.writes.partBytes));
  }

  handOver(value: HandOver): void {
    if (this.deferred) return this.defer(() => this.handOver(value));
    const scope = outerOf(value.id);
    if (scope !== '') this.journal.handOversOf(scope).add(value, this.journal.nextNumber());
    this.add({ case: 'handOver', value });
  }

  /** Writes a marker, for which no effect waits, and which begins no journal. See `markerOf`. */
  mark(marked: Parameters<typeof markerOf>[0]): void {
    if (this.deferred) return void this.deferred.push(() => this.mark(marked));
    if (this.needsHeader) void this.writeHeader();
    const event = { case: 'handOver', value: create(HandOverSchema, { id: markerOf(marked) }) } as const;
    if (Array.isArray(marked) || marked.id.includes('/'))
      this.journal.calls.add(event, this.journal.nextNumber());
    void this.host.writer().addEntry(serialized(event));
  }

  add(entry: NewEntry): void {
    if (this.needsHeader) void this.writeHeader();
    this.precedeEffects(this.host.writer().addEntry(serialized(entry)));
  }

  /** Makes a failed call run again. */
  discard({ id, method, name, key }: CallName, earlierRejections = 0): void {
    const names = method === 'step' ? { name, key } : { subtask: method === 'request' };
    void this.step({ id, ...names, state: StepState.DISCARDED, earlierRejections });
  }

  /** @param mayBeSettled whether the lease may end before the warning is stored */
  warn(warning: ReplayWarning, mayBeSettled = false): void {
    const { kind, message } = warning;
    if (this.warnings.has(message) || (this.warnings.size >= MAX_WARNINGS && kind !== 'unstored')) return;
    this.warnings.add(message);
    const { taskId: task, mailbox, delivery } = this.host;
    const { logger, session } = this.deps;
    logger.warn({ task, mailbox, kind }, `replay warning: ${message}`);
    const entry = serialized({ case: 'warning', value: warning });
    if (mayBeSettled) session.writes.sendWarning(delivery, entry);
    else void this.host.writer().addEntry(entry);
  }

  private defer(write: () => unknown): void {
    this.hasDeferredOutcome = true;
    this.deferred!.push(write);
  }

  private writeHeader(replayVersion = REPLAY_VERSION): Promise<void> {
    this.needsHeader = false;
    const { origin, version: handlerVersion } = this.host;
    const value = { replayVersion, keyNamespace: origin.namespace ?? '', handlerVersion };
    return this.host.writer().addEntry(serialized({ case: 'header', value }));
  }

  private precedeEffects(stored: Promise<void>): void {
    const clear = (): void => {
      if (this.unacknowledged === answered) this.unacknowledged = undefined;
    };
    const answered = (this.unacknowledged = stored.then(clear, clear));
  }
}

function serialized(entry: NewEntry): Uint8Array {
  return toBinary(JournalEntrySchema, create(JournalEntrySchema, { entry }));
}
