/** Notices the calls that the order of outcomes can't make safe. */
import { AsyncLocalStorage } from 'node:async_hooks';
import { describeCall, MISTAKES } from '../warnings.ts';
import type { Call } from './call.ts';

/** The pending calls that differ only in their numbers. */
interface Group {
  /** Oldest first. */
  readonly calls: Set<Call>;
  /** The batch of the first one. */
  readonly batch: number;
  /** Whether the first one has followed I/O of its branch, while other branches were running. */
  readonly followsIo: boolean;
  /** The number of the last one among the calls of the process. */
  last: number;
}

/** The number of the last such call that the running code follows in every run. */
const preceding = new AsyncLocalStorage<number>();
let callCount = 0;

/** The hazards of one scope. */
export class Hazards {
  private readonly groups = new Map<string, Group>();
  /** Each with the name of its group. */
  private readonly members = new Map<Call, string>();
  /** By batch: the group of the last call with an outcome. The other calls of that batch may have lost a race. */
  private readonly winners = new Map<number, string | undefined>();

  /**
   * Returns the message of a mistake, if the call is one.
   *
   * @param followsIo whether no outcome has caused the call's batch, and calls of earlier batches are pending
   */
  called(call: Call, followsIo: boolean, awaited: ReadonlySet<Call>): string | undefined {
    const name = groupNameOf(call);
    if (name === undefined || call.entry?.cancelledAfterMs !== undefined) return undefined;
    const group = this.groups.get(name) ?? { calls: new Set(), batch: call.batch, followsIo, last: 0 };
    const isOrdered = (preceding.getStore() ?? 0) >= group.last;
    preceding.enterWith((group.last = ++callCount));
    this.groups.set(name, group);
    this.members.set(call, name);
    const [first = call] = group.calls.add(call);
    const hasLost =
      awaited.has(first) && this.winners.has(first.batch) && this.winners.get(first.batch) !== name;
    if (call.method === 'receive' && hasLost) return MISTAKES.receive(describeCall(call));
    if (isOrdered || group.batch === call.batch || !(followsIo || group.followsIo)) return undefined;
    return MISTAKES[call.method === 'step' ? 'keys' : 'equalWaits'](describeCall(call));
  }

  /** Call when a call is cancelled. */
  remove(call: Call): void {
    const name = this.members.get(call);
    if (name === undefined) return;
    this.members.delete(call);
    const { calls } = this.groups.get(name)!;
    if (calls.delete(call) && calls.size === 0) this.groups.delete(name);
  }

  handedOver(call: Call): void {
    this.remove(call);
    if (this.members.size > 0 && call.outcome?.kind !== 'cancelled')
      this.winners.set(call.batch, groupNameOf(call));
  }
}

function groupNameOf({ method, name, key, questionId }: Call): string | undefined {
  return method === 'receive' || (method === 'step' && key === '') ? `${method} ${name}` : questionId;
}
