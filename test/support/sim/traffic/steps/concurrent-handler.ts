import type { MessageInitShape } from '@bufbuild/protobuf';
import { create, fromBinary, toBinary } from '@bufbuild/protobuf';
import { IdleSchema, JournalEntrySchema } from '../../../../../src/wire/gen/agenthub/v1/session_pb.ts';
import type { StreamEvent } from '../../../../../src/wire/gen/agenthub/v1/stream_pb.ts';
import { StepSchema, StepState, WaitKind } from '../../../../../src/wire/gen/agenthub/v1/stream_pb.ts';
import { ContentSchema } from '../../../../../src/wire/gen/agenthub/v1/task_pb.ts';
import { contentText, textContent } from '../../../clients/event-text.ts';
import { answerersOf } from '../../checkers/steps/answerer-checks.ts';
import { checkIsUnfinished } from '../../checkers/steps/lease-checks.ts';
import { keptOutput, runOf } from '../../checkers/steps/output-checks.ts';
import type { Work, Worker } from './handler.ts';
import { partsOf } from './handler.ts';
import { waitsIn } from './journal-view.ts';
import type { Journal } from './released-journal.ts';
import { foldJournal } from './released-journal.ts';
import type { Call, Emit, Group, Step } from './script.ts';
import { chunkText, LONG_SLEEP_MS, resultText } from './script.ts';
import type { Run, StepTask } from './step-task.ts';

type Entry = NonNullable<MessageInitShape<typeof JournalEntrySchema>['entry']>;
type Batch = Required<Omit<Parameters<Worker['write']>[0], 'cost'>>;

const WAIT_KINDS = {
  ask: WaitKind.ASK,
  receive: WaitKind.RECEIVE,
  sleep: WaitKind.SLEEP,
  take: WaitKind.TAKE,
};

/** One run of a script with replay version 2. It uses the protocol as the SDKs do; test/conformance/replay tests their logic. */
export class ConcurrentHandler {
  private readonly task: StepTask;
  private readonly run: Run;
  private readonly events: readonly StreamEvent[];
  private readonly worker: Worker;
  private readonly steps: Journal['steps'];
  /** The chunks that readers keep. */
  private readonly kept: readonly string[];
  /** The ids of the waits that were opened, of the calls that have an outcome, and of those that were handed over. */
  private readonly opened: Set<string>;
  private readonly ended: Set<string>;
  private readonly handed: Set<string>;
  private readNumber: number;
  private batch: Batch = { entries: [], chunks: [], parts: [], steps: [] };

  constructor(task: StepTask, run: Run, events: readonly StreamEvent[], worker: Worker) {
    const { continuesAttempt = false, header } = run.delivered.task!.continuation?.journal ?? {};
    const waits = waitsIn(events);
    this.task = task;
    this.run = run;
    this.events = events;
    this.worker = worker;
    this.steps = foldJournal(events, continuesAttempt).steps;
    this.kept = keptOutput(events, continuesAttempt);
    this.opened = new Set(waits.keys());
    this.ended = new Set(waits.keys().filter((id) => waits.get(id)!.ended));
    this.handed = new Set(events.flatMap(({ event }) => (event.case === 'handOver' ? [event.value.id] : [])));
    this.readNumber = events.length;
    task.check(
      header ? header.keyNamespace === task.id : this.steps.size + waits.size === 0,
      'has lost its header',
    );
    if (!header) this.add({ case: 'header', value: { replayVersion: 2, keyNamespace: task.id } });
  }

  *handle(): Work {
    for (const action of this.task.plan.script) {
      if (action.kind === 'emit') this.emit(action, '', undefined);
      else if (action.kind === 'group') yield* this.group(action);
      else if (action.kind === 'cleanup') yield* this.flush(this.worker.register(action));
    }
    yield* this.flush(this.worker.settle('completed'));
  }

  private *group(group: Group): Work {
    const { worker, handed, opened } = this;
    const calls = new Map(group.calls.map((call, index) => [`${group.name}-${index}`, call]));
    const pending = (): [string, Call][] => [...calls].filter(([id]) => !handed.has(id));
    const isOver = (): boolean => pending().length < (group.isRace ? calls.size : 1);
    for (const [id, call] of isOver() ? [] : pending()) yield* this.begin(id, call);
    yield* this.interleave(
      [...calls].flatMap(([id, call]) => (call.kind === 'step' ? [this.step(id, call)] : [])),
    );
    while (!isOver()) {
      yield* this.flush();
      const ready = pending().filter(([id, call]) =>
        call.kind === 'request' ? worker.hasEnded(call) : this.ended.has(id),
      );
      const [id] = ready[worker.random.below(ready.length)] ?? [];
      if (id === undefined) yield* this.wait(pending(), group);
      else
        this.add({ case: 'handOver', value: { id, position: handed.add(id).size - 1, calls: handed.size } });
    }
    if (worker.random.chance(0.3)) yield* this.flush();
    for (const [id] of pending()) if (opened.has(id)) this.add({ case: 'withdrawWait', value: id });
  }

  private *begin(id: string, call: Call): Work {
    if (call.kind === 'request') return yield* this.flush(this.worker.publish(call));
    if (call.kind === 'step' || this.opened.has(id)) return;
    const { kind, name } = call;
    const value = {
      ...{ id, kind: WAIT_KINDS[kind], concurrent: true },
      ...((kind === 'ask' || kind === 'receive') && { question: textContent(`${this.task.id} ${name}`) }),
      ...((kind === 'take' || kind === 'receive') && { inputName: name }),
      ...(kind !== 'sleep' && { answerers: answerersOf(this.task) }),
      ...(durationOf(call) < Infinity && { durationMs: BigInt(durationOf(call)) }),
    };
    this.opened.add(id);
    this.add({ case: 'openWait', value });
  }

  private *wait(pending: readonly [string, Call][], { staysForTimers }: Group): Work {
    const { worker } = this;
    const waits = pending.map(([id]) => id).filter((id) => this.opened.has(id));
    const requests = pending.flatMap(([, call]) => (call.kind === 'request' ? [call] : []));
    if (waits.length === 0) return yield* worker.awaitAny(requests);
    const stays = staysForTimers && pending.some(([, call]) => durationOf(call) < LONG_SLEEP_MS);
    if (stays || worker.random.chance(0.3)) {
      const { ends, lastNumber } = yield* worker.readWaitEnds(this.readNumber, waits);
      for (const { id } of ends) this.ended.add(id);
      this.readNumber = lastNumber;
      return;
    }
    const subtasks = requests.map(({ name }) => `${this.task.id}.${name}`);
    const idle = create(IdleSchema, { waits, subtasks, event: { scopes: [{ position: this.handed.size }] } });
    yield* worker.suspend({ idle: toBinary(IdleSchema, idle), question: undefined, state: undefined });
  }

  private *interleave(steps: Generator<void>[]): Work {
    const { random } = this.worker;
    while (steps.length > 0) {
      const index = random.below(steps.length);
      if (steps[index]!.next().done) steps.splice(index, 1);
      if (random.chance(0.4)) yield* this.flush();
    }
  }

  /** Yields wherever another step may go on. */
  private *step(id: string, action: Step): Generator<void> {
    const { task, run } = this;
    const { name, body } = action;
    const recorded = this.steps.get(id);
    const key = recorded ? runOf(name, this.events) : run.name;
    if (!recorded) checkIsUnfinished(task, run, name);
    for (const chunk of body) yield this.emit(chunk as Emit, id, key);
    this.ended.add(id);
    if (recorded) {
      const text = contentText(fromBinary(ContentSchema, Buffer.concat(recorded.parts)));
      return task.check(text === resultText(action, key), `the result of ${name} has changed`);
    }
    const { parts, ...end } = partsOf(id, resultText(action, key));
    for (const part of parts) yield void this.batch.parts.push(part);
    const step = { id, name, key, state: StepState.SUCCEEDED, chunkCount: body.length, concurrent: true };
    this.batch.steps.push(create(StepSchema, { ...step, ...end }));
  }

  private emit(action: Emit, step: string, runOfStep: string | undefined): void {
    const text = chunkText(action, runOfStep);
    const chunk = { ...textContent(text), step, repeated: this.steps.has(step) };
    if (!this.kept.includes(text)) this.batch.chunks.push(create(ContentSchema, chunk));
  }

  private add(entry: Entry): void {
    this.batch.entries.push(create(JournalEntrySchema, { entry }));
  }

  /** Writes the batch, and then does what depends on it. */
  private *flush(next?: Work): Work {
    const { batch } = this;
    this.batch = { entries: [], chunks: [], parts: [], steps: [] };
    if (Object.values(batch).flat().length > 0) yield* this.worker.write(batch);
    if (next) yield* next;
  }
}

function durationOf(call: Call): number {
  return call.kind === 'sleep' ? call.ms : ('timeoutMs' in call && call.timeoutMs) || Infinity;
}
