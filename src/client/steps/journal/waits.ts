/** Folds the waits of a task, and their inputs. Pure. */
import type { StreamEvent, WaitEnded, WaitOpened } from '../../../wire/gen/agenthub/v1/stream_pb.ts';
import { WaitEnd, WaitKind } from '../../../wire/gen/agenthub/v1/stream_pb.ts';
import type { Input } from '../../../wire/gen/agenthub/v1/task_pb.ts';
import { outerOf } from '../step-ids.ts';

/** A wait that is open or has an outcome. */
export interface RecordedWait {
  readonly opened: WaitOpened;
  ended?: WaitEnded;
  /** The event number of its end. */
  number?: number;
  /** Keeps the next try of the step around it from repeating its span. */
  isTraced?: boolean;
}

/** The waits of a task. */
export class RecordedWaits {
  /** By their event numbers. */
  readonly inputs = new Map<number, Input>();
  private readonly byId = new Map<string, RecordedWait>();
  /** The event numbers of the inputs that no wait has taken, by name. */
  private readonly untaken = new Map<string, Set<number>>();
  /** The ids of the questions that the current try of each step has asked. */
  private readonly questions = new Map<string, Set<string>>();

  get ids(): Iterable<string> {
    return this.byId.keys();
  }

  get(id: string): RecordedWait | undefined {
    return this.byId.get(id);
  }

  /** Whether an input with this name is known to be waiting. */
  hasEarlyInput(name: string): boolean {
    return (this.untaken.get(name)?.size ?? 0) > 0;
  }

  /** The questions with an outcome that the body of a cut-off step has asked. */
  answeredIn(step: string): RecordedWait[] {
    const waits = [...(this.questions.get(step) ?? [])].flatMap((id) => this.byId.get(id) ?? []);
    return waits.filter(({ ended }) => ended !== undefined);
  }

  /** Keeps the event if it is an input. */
  addInput({ event }: StreamEvent, number: number): void {
    if ((event.case !== 'input' && event.case !== 'earlyInput') || this.inputs.has(number)) return;
    this.inputs.set(number, event.value);
    if (event.case === 'earlyInput') setIn(this.untaken, event.value.name).add(number);
  }

  open(opened: WaitOpened): void {
    this.byId.set(opened.id, { opened });
    if (opened.kind === WaitKind.ASK) setIn(this.questions, outerOf(opened.id)).add(opened.id);
  }

  end(ended: WaitEnded, number: number): void {
    if (ended.end === WaitEnd.WITHDRAWN) return this.withdraw(ended.id);
    const wait = this.byId.get(ended.id);
    if (wait === undefined) return;
    wait.ended = ended;
    wait.number = number;
    for (const input of ended.inputNumbers) this.untaken.get(wait.opened.inputName)?.delete(input);
  }

  /** Drops a wait, and gives its inputs back. */
  withdraw(id: string): void {
    const wait = this.byId.get(id);
    this.byId.delete(id);
    if (!wait?.opened.inputName) return;
    for (const input of wait.ended?.inputNumbers ?? []) setIn(this.untaken, wait.opened.inputName).add(input);
  }

  discard(id: string): void {
    this.byId.delete(id);
  }

  /** The next try of the step may ask other questions. */
  endTry(step: string): void {
    this.questions.delete(step);
  }
}

function setIn<T>(sets: Map<string, Set<T>>, key: string): Set<T> {
  if (!sets.has(key)) sets.set(key, new Set());
  return sets.get(key)!;
}
