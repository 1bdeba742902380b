import { fromBinary } from '@bufbuild/protobuf';
import { NO_LISTENER } from '../../../../../src/broker/owner/log/state-listener.ts';
import { bodyOf, fieldsOf } from '../../../../../src/broker/owner/base/task-fields.ts';
import { Outcome, ShardState } from '../../../../../src/core/shard/state.ts';
import { Kind } from '../../../../../src/core/shard/task-table.ts';
import { ResultSchema } from '../../../../../src/wire/gen/agenthub/v1/task_pb.ts';
import { decodeEvents } from '../../../../../src/wire/native/streams/stream-events.ts';
import type { Remove } from '../../bugs/planted.ts';
import { replace, together } from '../../bugs/planted.ts';
import { nameOf } from '../../traffic/frames.ts';
import type { StepTask } from '../../traffic/steps/step-task.ts';
import type { StepTasks } from '../../traffic/steps/step-tasks.ts';
import type { ObserveShard } from '../shadows.ts';
import { checkCleanupIsDue, checkCleanupsStayPublished } from './cleanup-checks.ts';
import { checkAttempts } from './lease-checks.ts';
import { checkInputsAreTaken, checkOpenWaitEvent } from './open-wait-checks.ts';
import { checkKeptOutput } from './output-checks.ts';
import { checkRunEvent } from './run-checks.ts';
import { checkClosedAtEnd, checkResultIsUnneeded, checkSubtaskEvent } from './subtask-checks.ts';
import { checkWaitEvent } from './wait-checks.ts';

/** The outcomes of the dead letters that have not failed, by reason. */
const OUTCOMES: Partial<Record<string, number>> = {
  deadline: Outcome.expired,
  retention: Outcome.expired,
  cancelled: Outcome.cancelled,
};

/** Options of a {@link JournalChecker}. */
export interface JournalCheckerOptions {
  readonly tasks: StepTasks;
  /** Called when the log has a new task, and when it has the event of a task with this number. */
  readonly created: (task: StepTask) => void;
  readonly added: (task: StepTask, number: number) => void;
  /** Called when an ended task runs again. */
  readonly continued: (task: StepTask) => void;
  /** Records a violation; throwing it would let the broker catch it. */
  readonly fail: (violation: Error) => void;
}

/** A slot in the reference state of a shard. */
interface Place {
  readonly shard: number;
  readonly state: ShardState;
  readonly slot: number;
}

/** Follows the tasks with steps through the logs of all shards, and checks each change against their models. */
export class JournalChecker {
  private readonly options: JournalCheckerOptions;
  /** The reference states, by shard. */
  private readonly states: ShardState[] = [];
  private isClosed = false;

  constructor(options: JournalCheckerOptions) {
    this.options = options;
  }

  readonly observe: ObserveShard = (shard, state) => {
    this.states[shard] = state;
    const at = (use: (place: Place) => void) => (slot: number) =>
      this.guard(() => use({ shard, state, slot }));
    return {
      ...NO_LISTENER,
      arrived: at((place) => this.arrived(place, false)),
      migratedIn: at((place) => this.arrived(place, true)),
      eventsAdded: at((place) => this.eventsAdded(place)),
      ledgerChanged: at((place) => this.ledgerChanged(place)),
      queued: at((place) => this.queued(place)),
      deadLettered: at((place) => this.deadLettered(place)),
    };
  };

  /** Observes why entries leave their shards, which listeners don't learn, until the result is called. */
  watch(): Remove {
    return together(
      replace<ShardState, [number, number]>(ShardState, 'finish', (state, original, [slot, outcome]) => {
        const shard = this.states.indexOf(state);
        const task = shard < 0 ? undefined : this.taskAt({ shard, state, slot });
        task?.left(outcome);
        return original(slot, outcome);
      }),
      replace<ShardState, [number]>(ShardState, 'drop', (state, original, [slot]) => {
        if (this.states.includes(state) && state.isKept(slot)) this.guard(() => this.deleted(state, slot));
        return original(slot);
      }),
    );
  }

  /** Call when all tasks have ended. A world may then purge everything. */
  close(): void {
    this.isClosed = true;
  }

  private arrived(place: Place, hasMoved: boolean): void {
    const { tasks, created } = this.options;
    const { state, slot } = place;
    const id = state.tasks.kind[slot] === Kind.task ? fieldsOf(state, slot).id : '';
    if (!tasks.plans.has(id)) return;
    if (hasMoved && tasks.moved(id, nameAt(place))) return;
    if (hasMoved && this.continues(tasks.latest.get(id)!, place)) return;
    const task = tasks.create(id, nameAt(place));
    checkCleanupIsDue(task, tasks);
    created(task);
  }

  /** A sub-task of a replayed root keeps its journal, unless its earlier run was deleted. */
  private continues(task: StepTask, place: Place): boolean {
    const count = place.state.streams.get(place.slot)?.count ?? 0;
    task.check(task.hasEnded, 'arrives, and has left no shard');
    if (count === 0 && task.outcome !== 0) return false;
    task.check(count === task.events.length, `continues with ${count} of its events`);
    this.options.tasks.continued(task, nameAt(place));
    this.options.continued(task);
    return true;
  }

  private eventsAdded(place: Place): void {
    const task = this.taskAt(place);
    if (!task) return;
    const { shard, state, slot } = place;
    const stream = state.streams.get(slot)!;
    task.check(stream.count >= task.events.length, `the log has only ${stream.count} of its events`);
    for (const event of decodeEvents(Uint8Array.from(stream.slice(task.events.length)))) {
      const run = checkRunEvent(task, event, shard, stream.writer);
      if (task.replayVersion === 2) checkOpenWaitEvent(task, event);
      else checkWaitEvent(task, event, run, state.tasks.state[slot]!);
      checkSubtaskEvent(task, event, this.options.tasks.latest);
      if (event.event.case === 'question') checkKeptOutput(task, false);
      if (task.hasEnded && event.event.case === 'attempt' && event.event.value.executor === '')
        task.eventsBeforeRestart ??= task.events.length;
      this.options.added(task, task.events.push(event));
    }
    checkInputsAreTaken(task);
    checkCleanupsStayPublished(task, stream.cleanups);
  }

  private ledgerChanged(place: Place): void {
    const root = this.taskAt(place);
    if (root) checkClosedAtEnd(root, place.state.streams.get(place.slot)!.ledger!);
  }

  private queued(place: Place): void {
    const task = this.taskAt(place);
    if (task?.hasEnded) {
      task.replayed();
      this.options.continued(task);
    }
    if (task) checkAttempts(task, place.state.tasks.attempts[place.slot]!, 'continues');
  }

  private deadLettered(place: Place): void {
    const task = this.taskAt(place);
    if (!task) return;
    const { state, slot } = place;
    const { reason } = state.deadLetters.get(slot)!;
    task.ended(OUTCOMES[reason] ?? Outcome.failed);
    if (reason === 'attempts') checkAttempts(task, state.tasks.attempts[slot]!, 'is a dead letter');
  }

  private deleted(state: ShardState, slot: number): void {
    const { taskId, outcome } = fromBinary(ResultSchema, bodyOf(state, slot));
    const task = this.options.tasks.latest.get(taskId);
    if (task && !this.isClosed && Number(outcome) === Outcome.succeeded)
      checkResultIsUnneeded(task, this.options.tasks.latest);
  }

  private taskAt(place: Place): StepTask | undefined {
    const isTask = place.state.tasks.kind[place.slot] === Kind.task;
    return isTask ? this.options.tasks.named.get(nameAt(place)) : undefined;
  }

  private guard(run: () => void): void {
    try {
      run();
    } catch (error) {
      this.options.fail(error as Error);
    }
  }
}

function nameAt({ shard, state: { tasks }, slot }: Place): string {
  return nameOf({ shard, order: tasks.order[slot]!, tag: tasks.tag[slot]! });
}
