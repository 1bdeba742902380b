import { create, toBinary } from '@bufbuild/protobuf';
import { IdleSchema, JournalEntrySchema } from '../../../../src/wire/gen/agenthub/v1/session_pb.ts';
import { StepSchema, StepState, WaitKind } from '../../../../src/wire/gen/agenthub/v1/stream_pb.ts';
import type { TaskFields } from '../../../../src/wire/native/tasks/task.ts';
import { textContent } from '../../clients/event-text.ts';
import { InvariantViolation } from '../checkers/ledger.ts';
import type { ClientEnvironment, Job } from './client.ts';
import { SimClient } from './client.ts';

const POLL_MS = 50;
const DAY_MS = 86_400_000n;

/** A task of a tree whose root is replayed until it succeeds. */
export interface ContinuedTask {
  readonly fields: TaskFields;
  readonly children: readonly ContinuedTask[];
  /** How it waits beside its children. A task without a wait has no steps, and stays in its worker. */
  readonly wait: WaitKind | undefined;
  /** The steps that each of its runs records after the payment. */
  readonly laterSteps: readonly string[];
  /** In a batch, a task waits for all its children, and the root handles their failures. */
  readonly isInBatch: boolean;
  /** How often it has yet to fail after its step. */
  failures: number;
  /** Whether a broker has acknowledged its step. */
  hasPaid: boolean;
  /** These two are from the log. */
  acceptedAt?: number;
  end?: 'succeeded' | 'dead' | undefined;
}

interface Run {
  readonly lease: string;
  readonly job: Job;
  readonly task: ContinuedTask;
}

/** A worker whose handlers run a step, and then await their children, alone or beside a wait that never ends. */
export class ContinuingWorker extends SimClient {
  private readonly tasks: ReadonlyMap<string, ContinuedTask>;

  constructor(name: string, world: ClientEnvironment, tasks: ReadonlyMap<string, ContinuedTask>) {
    const mailboxes = [...new Set(tasks.values().map(({ fields }) => fields.to))];
    const subscriptions = mailboxes.map((mailbox) => ({ mailbox, window: 100, types: [], listener: false }));
    const faults = { fails: 0, rejects: 0, releases: 0, stalls: 0 };
    super(
      name,
      { subscriptions, actMs: Infinity, workMs: 0, readsJournals: true, replayVersion: 2, ...faults },
      world,
    );
    this.tasks = tasks;
  }

  protected override work(lease: string, job: Job): void {
    const run = { lease, job, task: this.tasks.get(job.delivered.task!.id)! };
    job.timer = { cancel() {} };
    const next = (): void => this.publishChildren(run, run.task.children);
    this.later(run, run.task.wait ? () => this.writeJournal(run, next) : next);
  }

  protected override aborted(lease: string): void {
    if (this.held.has(lease)) this.settle(lease, 'released', '', 0);
  }

  private later({ lease, job }: Run, next: () => void): void {
    const { clock, random } = this.world;
    clock.after(random.float() * POLL_MS, () => this.held.get(lease) === job && next());
  }

  private writeJournal(run: Run, next: () => void): void {
    const { lease, job, task } = run;
    const pays = !job.delivered.task!.continuation?.journal;
    const details = task.wait === WaitKind.ASK ? { question: textContent('Stop?') } : { durationMs: DAY_MS };
    const entries = [
      create(JournalEntrySchema, { entry: { case: 'header', value: { replayVersion: 2 } } }),
      create(JournalEntrySchema, {
        entry: { case: 'openWait', value: { id: 'w', kind: task.wait!, ...details } },
      }),
    ];
    const steps = [...(pays ? ['pay'] : []), ...task.laterSteps].map((id) =>
      create(StepSchema, { id, name: id, state: StepState.SUCCEEDED }),
    );
    const journal = { chunks: [], parts: [], steps, entries };
    this.write({ lease, number: 1, chunks: [], state: undefined, journal }, (refusal) => {
      if (refusal) return this.aborted(lease);
      if (pays && task.hasPaid) throw new InvariantViolation(`${task.fields.id} has finished its step twice`);
      task.hasPaid ||= pays;
      this.later(run, next);
    });
  }

  private publishChildren(run: Run, [child, ...others]: readonly ContinuedTask[]): void {
    if (!child) return this.awaitChildren(run);
    const { fields } = child;
    this.world.ledger.publishing(fields, fields.id);
    this.publishBatch([{ fields, nonce: fields.id }], (_index, refusal) =>
      this.later(run, () => this.publishChildren(run, refusal ? [child, ...others] : others)),
    );
  }

  private awaitChildren(run: Run): void {
    const { lease, task } = run;
    const subtasks = task.children.filter(({ end }) => !end).map(({ fields }) => fields.id);
    const mayFail = !task.isInBatch || (subtasks.length === 0 && task.fields.parent !== undefined);
    if (mayFail && (task.children.some(({ end }) => end === 'dead') || task.failures-- > 0))
      return this.settle(lease, 'rejected', 'a bad release', 0);
    if (subtasks.length === 0) return this.settle(lease, 'completed', '', 0);
    if (!task.wait) return this.later(run, () => this.awaitChildren(run));
    const waits = task.wait === WaitKind.SLEEP && subtasks.length % 2 === 1 ? [] : ['w'];
    const suspension = {
      idle: toBinary(IdleSchema, create(IdleSchema, { waits, subtasks, event: {} })),
    };
    this.later(run, () => this.settle(lease, 'suspended', '', 0, { suspension }));
  }
}
