/** Notices the calls that the order of outcomes can't make safe. Pure. */
import type { ReplayWarning } from '../warnings.ts';
import { describeCall, WARNINGS } from '../warnings.ts';
import type { Call } from './call.ts';

/** The pending calls with one name. */
interface Group {
  count: number;
  /** The batch of the first one, and the number of outcomes before it. */
  readonly batch: number;
  readonly handed: number;
  /** Whether the first one has followed I/O of its branch, while other branches were running. */
  readonly followsIo: boolean;
}

/** The hazards of one scope. */
export class Hazards {
  private readonly steps = new Map<string, Group>();
  private readonly receives = new Map<string, Group>();
  private readonly members = new Set<Call>();
  private handed = 0;
  /** The call whose unrecorded error was the last outcome. */
  private unrecorded: Call | undefined;

  /** @param followsIo whether no outcome has caused the call's batch, and calls of earlier batches are pending */
  called(call: Call, followsIo: boolean): ReplayWarning | undefined {
    if (this.unrecorded !== undefined) return WARNINGS.unrecorded(describeCall(this.unrecorded));
    const groups = this.groupsOf(call);
    if (groups === undefined || call.entry?.cancelledAfterMs !== undefined) return undefined;
    const group = groups.get(call.name) ?? { count: 0, batch: call.batch, handed: this.handed, followsIo };
    groups.set(call.name, group);
    group.count++;
    this.members.add(call);
    if (call.method === 'receive')
      return group.handed < this.handed ? WARNINGS.receive(describeCall(call)) : undefined;
    return group.batch !== call.batch && (followsIo || group.followsIo)
      ? WARNINGS.keys(describeCall(call))
      : undefined;
  }

  /** Call when a call is cancelled. */
  remove(call: Call): void {
    if (!this.members.delete(call)) return;
    const groups = this.groupsOf(call)!;
    if (--groups.get(call.name)!.count === 0) groups.delete(call.name);
  }

  handedOver(call: Call): void {
    this.remove(call);
    this.handed++;
    this.unrecorded = call.outcome?.kind === 'unrecorded' ? call : undefined;
  }

  private groupsOf({ method, key }: Call): Map<string, Group> | undefined {
    if (method === 'receive') return this.receives;
    return method === 'step' && key === '' ? this.steps : undefined;
  }
}
