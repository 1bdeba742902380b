/** Notices the calls that the order of outcomes can't make safe. Pure. */
import { describeCall, WARNINGS } from '../warnings.ts';
import type { Call } from './call.ts';
import type { ReplayWarning } from '../../tasks/replay-warning.ts';

/** The pending calls that differ only in their numbers. */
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
  private readonly groups = new Map<string, Group>();
  /** Each with the name of its group. */
  private readonly members = new Map<Call, string>();
  private handed = 0;
  /** The call whose unrecorded error was the last outcome. */
  private unrecorded: Call | undefined;

  /** @param followsIo whether no outcome has caused the call's batch, and calls of earlier batches are pending */
  called(call: Call, followsIo: boolean): ReplayWarning | undefined {
    if (this.unrecorded !== undefined) return WARNINGS.unrecorded(describeCall(this.unrecorded));
    const name = groupNameOf(call);
    if (name === undefined || call.entry?.cancelledAfterMs !== undefined) return undefined;
    const group = this.groups.get(name) ?? { count: 0, batch: call.batch, handed: this.handed, followsIo };
    this.groups.set(name, group);
    group.count++;
    this.members.set(call, name);
    if (call.method === 'receive' && group.handed < this.handed) return WARNINGS.receive(describeCall(call));
    if (group.batch === call.batch || !(followsIo || group.followsIo)) return undefined;
    return WARNINGS[call.method === 'step' ? 'keys' : 'equalWaits'](describeCall(call));
  }

  /** Call when a call is cancelled. */
  remove(call: Call): void {
    const name = this.members.get(call);
    this.members.delete(call);
    if (name !== undefined && --this.groups.get(name)!.count === 0) this.groups.delete(name);
  }

  handedOver(call: Call): void {
    this.remove(call);
    this.handed++;
    this.unrecorded = call.outcome?.kind === 'unrecorded' ? call : undefined;
  }
}

function groupNameOf({ method, name, key, questionId }: Call): string | undefined {
  return method === 'receive' || (method === 'step' && key === '') ? `${method} ${name}` : questionId;
}
