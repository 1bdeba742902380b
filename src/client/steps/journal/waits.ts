/** Folds the waits of a task, and their inputs. Pure. */
import type { StreamEvent, WaitEnded, WaitOpened } from '../../../wire/gen/agenthub/v1/stream_pb.ts';
import { WaitEnd } from '../../../wire/gen/agenthub/v1/stream_pb.ts';
import type { Input } from '../../../wire/gen/agenthub/v1/task_pb.ts';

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

  /** Keeps the event if it is an input. */
  addInput({ event }: StreamEvent, number: number): void {
    if ((event.case !== 'input' && event.case !== 'earlyInput') || this.inputs.has(number)) return;
    this.inputs.set(number, event.value);
    if (event.case === 'earlyInput') setIn(this.untaken, event.value.name).add(number);
  }

  open(opened: WaitOpened): void {
    this.byId.set(opened.id, { opened });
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
}

function setIn<T>(sets: Map<string, Set<T>>, key: string): Set<T> {
  if (!sets.has(key)) sets.set(key, new Set());
  return sets.get(key)!;
}
