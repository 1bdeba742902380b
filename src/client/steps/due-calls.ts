/** Tracks which recorded calls one execution of a scope has not repeated yet. Pure. */
import type { CallName } from './call-name.ts';
import { kindOf } from './call-name.ts';
import type { RecordedCall } from './journal/recorded-calls.ts';
import { StepIds } from './step-ids.ts';

/**
 * An item is a call with a key, whose name has a record with another key. A loop over the remaining items, or behind a
 * semaphore, may call other items than an earlier run. While it does, the calls of the items that it skips block nothing.
 */
export class DueCalls {
  private readonly recorded: ReadonlyMap<string, RecordedCall>;
  private readonly due: Map<string, RecordedCall>;
  /** The due calls that belong to no item. */
  private readonly strict = new Set<RecordedCall>();
  private readonly byKey = new Map<string, RecordedCall[]>();
  private readonly usedKeys = new Set<string>();
  /** By loop: the due calls of the items that the execution has begun. */
  private readonly begun = new Map<string, Set<RecordedCall>>();
  /** How many calls of each loop are due. */
  private readonly loops = new Map<string, number>();
  /** The loops of which the execution has called one item, while another one is due. */
  private readonly skipping = new Set<string>();
  /** How many questions and inputs are due. No loop that skips items has got that far. */
  private questions = 0;
  private hasCallbacks = false;

  constructor(recorded: ReadonlyMap<string, RecordedCall>) {
    this.recorded = recorded;
    this.due = new Map(recorded);
    for (const call of recorded.values()) {
      const { method, name, key } = call;
      const loop = loopOf(call);
      if (isQuestion(call)) this.questions++;
      if (loop !== undefined) this.loops.set(loop, (this.loops.get(loop) ?? 0) + 1);
      if (key !== '' && this.byKey.get(key)?.push(call) === undefined) this.byKey.set(key, [call]);
      if (loop === undefined && (method !== 'step' || name !== '')) this.strict.add(call);
    }
  }

  /** A due call that blocks every new call, if there is one. */
  get commonBlocker(): RecordedCall | undefined {
    return (this.skipping.size > 0 ? this.strict : this.due).values().next().value;
  }

  /** A due call that blocks a new call with this key. A return has the key ''. */
  blockerOf(key = ''): RecordedCall | undefined {
    const common = this.commonBlocker;
    if (common !== undefined || this.skipping.size === 0) return common;
    if (key !== '') return this.byKey.get(key)?.find(({ id }) => this.due.has(id));
    for (const [loop, [first]] of this.begun) if (first && !this.skipping.has(loop)) return first;
    return undefined;
  }

  /** Whether the call may not come, or may come in another order, because the execution skips items. */
  maySkip(id: string): boolean {
    return this.skipping.size > 0 && !this.strict.has(this.due.get(id)!);
  }

  get calls(): IteratorObject<RecordedCall> {
    return this.due.values();
  }

  /** Call at each call of the scope. Returns whether it is an item that may start at once. An adapter must repeat its keys. */
  called(call: CallName): boolean {
    this.drop(call.id);
    if (call.key === '') return false;
    if (!this.usedKeys.has(call.key))
      for (const other of this.byKey.get(call.key) ?? []) {
        const loop = loopOf(other)!;
        if (this.due.has(other.id)) this.begun.set(loop, (this.begun.get(loop) ?? new Set()).add(other));
      }
    this.usedKeys.add(call.key);
    const loop = loopOf(call)!;
    const count = call.role === undefined ? this.loops.get(loop) : undefined;
    // The keys of sleeps are not stored, and a sleep that is left out has no effect.
    if (count && call.method === 'sleep') this.dropAll(({ method }) => method === 'sleep');
    else if (count) this.skipping.add(loop);
    return count !== undefined && this.questions === 0;
  }

  /** Whether another recorded step has the name of this one, and neither has a key. */
  hasNamesake({ id, name }: CallName): boolean {
    return this.recorded.values().some((one) => one.id !== id && one.name === name && one.key === '');
  }

  /**
   * Call for a request with callbacks, which later runs may not call. Their steps and waits have ids of their own, unless
   * they have keys, or the journal `sharesIds`.
   */
  allowCallbacks(scope: string, sharesIds: boolean): void {
    if (this.hasCallbacks) return;
    this.hasCallbacks = true;
    const ids = new StepIds(scope);
    const plain = new Set(this.recorded.values().map((call) => !sharesIds && plainIdOf(call, ids)));
    this.dropAll(({ id, method }) => kindOf(method) !== 'subtask' && !plain.has(id));
  }

  /** Makes a call due that the execution could otherwise leave out. */
  require(id: string): void {
    const call = this.due.get(id) ?? {
      id,
      method: 'step',
      name: '',
      key: '',
      number: 0,
      isConcurrent: false,
    };
    this.due.set(id, call);
    this.strict.add(call);
  }

  dropAll(isOptional: (call: RecordedCall) => boolean): void {
    for (const call of this.calls) if (isOptional(call)) this.drop(call.id);
  }

  private drop(id: string): void {
    const call = this.due.get(id);
    if (call === undefined) return;
    this.due.delete(id);
    this.strict.delete(call);
    if (isQuestion(call)) this.questions--;
    const loop = loopOf(call);
    if (loop === undefined) return;
    this.begun.get(loop)?.delete(call);
    const count = this.loops.get(loop)! - 1;
    this.loops.set(loop, count);
    if (count === 0) this.skipping.delete(loop);
  }
}

function isQuestion({ method }: CallName): boolean {
  return method === 'ask' || method === 'receive';
}

function loopOf({ method, name, key }: CallName): string | undefined {
  if (method === 'sleep') return method;
  return key === '' ? undefined : `${kindOf(method)} ${name}`;
}

function plainIdOf({ method, name, key, content }: CallName, ids: StepIds): string | undefined {
  if (method === 'ask') return content?.case && ids.ask(content);
  if (method === 'receive') return ids.receive(name);
  if (method === 'takeInputs') return ids.take(name);
  if (method === 'sleep') return ids.sleep('');
  return method === 'step' && key === '' ? ids.step(name, '') : undefined;
}
