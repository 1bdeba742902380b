/** Folds the calls that the next run of a handler must repeat. Pure. */
import type { Step, StreamEvent } from '../../../wire/gen/agenthub/v1/stream_pb.ts';
import { StepState, WaitEnd, WaitKind } from '../../../wire/gen/agenthub/v1/stream_pb.ts';
import { IDLE_PREFIX } from '../../../wire/native/streams/idle-position.ts';
import type { CallName, Method } from '../call-name.ts';
import { outerOf } from '../step-ids.ts';

const MAX_ID_BYTES = 512;
const WAIT_METHODS: Partial<Record<WaitKind, Method>> = {
  [WaitKind.ASK]: 'ask',
  [WaitKind.RECEIVE]: 'receive',
  [WaitKind.SLEEP]: 'sleep',
  [WaitKind.TAKE]: 'takeInputs',
};

/** A call of an earlier run. An unfinished step may have no name, and the key of a sleep is not stored. */
export interface RecordedCall extends CallName {
  /** The number of its first event. */
  readonly number: number;
  isConcurrent: boolean;
}

/**
 * The id of a hand-over that only records a call: a sub-task, or a step that has not finished. With `changed`, it records
 * that `onChange` has accepted a change of a scope. With `kept`, the next failed try or discard of a call excuses no other call.
 */
export function markerOf(call: CallName | [id: string, note: 'changed' | 'kept']): string {
  const fields = Array.isArray(call) ? call : [call.id, call.method, call.name, call.key];
  const id = IDLE_PREFIX + fields.join('\n');
  if (Buffer.byteLength(id) <= MAX_ID_BYTES) return id;
  return id.slice(0, new TextEncoder().encodeInto(id, new Uint8Array(MAX_ID_BYTES)).read);
}

/** The calls of the earlier runs, and of the earlier tries in this run, by scope. */
export class RecordedCalls {
  /** The ids of all calls with an event, including withdrawn and discarded calls, and steps that were cut off. */
  readonly known = new Set<string>();
  /** Whether a step or a marker is recorded. Otherwise only the broker knows the sub-tasks. */
  hasWork = false;
  private readonly scopes = new Map<string, Map<string, RecordedCall>>();
  private readonly kept = new Set<string>();
  /** Oldest first. */
  private readonly order: RecordedCall[] = [];

  /** The calls that an unchanged execution of the scope makes again, oldest first. */
  of(scope: string): ReadonlyMap<string, RecordedCall> | undefined {
    return this.scopes.get(scope);
  }

  add(event: StreamEvent['event'], number: number): void {
    if (event.case === 'step') this.addStep(event.value, number);
    else if (event.case === 'suspended') for (const { scope } of event.value.scopes) this.known.add(scope);
    else if (event.case === 'handOver') this.addHandOver(event.value.id, number);
    else if (event.case === 'waitEnded' && event.value.end === WaitEnd.WITHDRAWN) this.remove(event.value.id);
    else if (event.case === 'waitOpened') {
      const { id, kind, inputName: name, question, concurrent: isConcurrent } = event.value;
      const method = WAIT_METHODS[kind];
      if (method) this.record({ id, method, name, key: '', content: question?.value, number, isConcurrent });
    }
  }

  remove(id: string): void {
    this.scopes.get(outerOf(id))?.delete(id);
  }

  /** Call for a discarded outcome. The later calls of its scope and of those around it, such as a compensation, may have depended on it. */
  removeFrom(id: string, number: number): void {
    if (this.kept.delete(id)) return;
    for (const call of this.order.splice(this.order.findLastIndex((one) => one.number < number) + 1)) {
      const scope = outerOf(call.id);
      if (scope === '' || id.startsWith(`${scope}/`)) this.remove(call.id);
      else this.order.push(call);
    }
  }

  /** Call for a failed try. Without the marker `kept`, the next one may make other calls. */
  endTry(step: string): void {
    if (!this.kept.delete(step)) this.removeInside(step);
  }

  private removeInside(step: string): void {
    for (const id of this.scopes.get(step)?.keys() ?? []) this.removeInside(id);
    this.scopes.delete(step);
  }

  private addStep(step: Step, number: number): void {
    const { id, name, key, state, subtask, concurrent: isConcurrent } = step;
    this.addKnown(id);
    this.hasWork ||= !subtask || state !== StepState.SUCCEEDED;
    if (subtask || state === StepState.DISCARDED) return;
    if (step.retryAfterMs === undefined || this.of(outerOf(id))?.has(id))
      this.record({ id, method: 'step', name, key, number, isConcurrent });
  }

  private addHandOver(id: string, number: number): void {
    if (!id.startsWith(IDLE_PREFIX)) {
      const call = this.of(outerOf(id))?.get(id);
      if (call) call.isConcurrent = true;
      return this.addKnown(id);
    }
    const [own = '', method, name = '', ...key] = id.slice(IDLE_PREFIX.length).split('\n');
    if (method === undefined) return this.addKnown(own);
    if (method === 'changed') return void this.scopes.delete(own);
    if (method === 'kept') return void this.kept.add(own);
    this.hasWork = true;
    this.record({
      id: own,
      method: method as Method,
      name,
      key: key.join('\n'),
      number,
      isConcurrent: false,
    });
  }

  private addKnown(id: string): void {
    for (let own = id; own !== '' && !this.known.has(own); own = outerOf(own)) this.known.add(own);
  }

  private record(call: RecordedCall): void {
    const { id, number } = call;
    const scope = outerOf(id);
    if (scope !== '' && !this.of(outerOf(scope))?.has(scope))
      this.record({ id: scope, method: 'step', name: '', key: '', number, isConcurrent: false });
    this.known.add(id);
    if (!this.scopes.has(scope)) this.scopes.set(scope, new Map());
    const calls = this.scopes.get(scope)!;
    const first = calls.get(id);
    calls.set(id, first ? { ...call, number: first.number } : call);
    if (!first) this.order.push(call);
  }
}
