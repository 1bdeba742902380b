/** Folds how far the earlier runs of a handler have come. Pure. */
import type { StreamEvent } from '../../../wire/gen/agenthub/v1/stream_pb.ts';
import { WaitEnd } from '../../../wire/gen/agenthub/v1/stream_pb.ts';
import { outerOf } from '../step-ids.ts';

/** Where a scope was at a suspension. */
export interface SuspendedAt {
  /** How many outcomes the scope had got. */
  readonly position: number;
  /** The event number of the suspension. */
  readonly number: number;
}

/** The calls that a task has, and the point up to which an unchanged handler makes no others. */
export class Progress {
  /** The ids of all calls with an event, including withdrawn and discarded calls, and steps that were cut off. */
  private readonly calls = new Set<string>();
  /** Those of them that have begun after the last suspension. */
  readonly laterCalls = new Set<string>();
  private readonly positions = new Map<string, number>();
  private suspensionNumber = 0;
  /** The waits with an answer that no later suspension accounts for. */
  private readonly answered = new Set<string>();
  /** Whether a call has begun, failed or was discarded since the last suspension. */
  private hasMoved = false;

  hasCall(id: string): boolean {
    return this.calls.has(id);
  }

  /** Allows a call of the SDK whose id differs in each run. */
  allow(id: string): void {
    this.calls.add(id);
  }

  /** Undefined if the scope was not running at the last suspension, or may take another path now. */
  suspensionOf(scope: string): SuspendedAt | undefined {
    const position = this.positions.get(scope);
    return position === undefined ? undefined : { position, number: this.suspensionNumber };
  }

  /** The waits of the scope from before the last suspension, whose answers the handler may not have read. */
  answeredIn(scope: string): Set<string> {
    return new Set(this.answered.values().filter((id) => outerOf(id) === scope && !this.laterCalls.has(id)));
  }

  add({ event }: StreamEvent, number: number): void {
    if (event.case === 'step' || event.case === 'waitOpened' || event.case === 'handOver')
      this.addCall(event.value.id);
    if (event.case === 'waitEnded')
      this.answered[event.value.end === WaitEnd.INPUT ? 'add' : 'delete'](event.value.id);
    if (event.case !== 'suspended') return;
    for (const { scope } of event.value.scopes) this.addCall(scope);
    // The handler was still working at a premature suspension.
    if (event.value.quietMs > 0) return;
    this.suspensionNumber = number;
    // A run that has only waited again may have ignored the answers.
    if (this.hasMoved) this.answered.clear();
    this.hasMoved = false;
    this.laterCalls.clear();
    this.positions.clear();
    for (const { scope, position } of event.value.scopes) this.positions.set(scope, position);
  }

  /** The next try of a failed step may make other calls. */
  endTry(step: string): void {
    this.hasMoved = true;
    for (const scope of this.positions.keys())
      if (scope === step || scope.startsWith(`${step}/`)) this.positions.delete(scope);
  }

  /** A call that runs again may get another outcome. That changes nothing before the outcome's event. */
  discard(recordedAt: number): void {
    this.hasMoved = true;
    if (recordedAt < this.suspensionNumber) this.positions.clear();
  }

  private addCall(id: string): void {
    if (this.calls.has(id)) return;
    this.hasMoved = true;
    this.laterCalls.add(id);
    this.calls.add(id);
  }
}
