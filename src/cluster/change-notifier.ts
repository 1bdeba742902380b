import type { Clock } from '../std/clock.ts';
import type { HubError } from '../std/errors.ts';
import type { ClusterListener } from './cluster.ts';

/** Notifies a listener of changes in a later event-loop iteration. Repeated changes are coalesced. */
export class ChangeNotifier {
  private readonly clock: Clock;
  private listener: ClusterListener | undefined;
  private assignment = false;
  private layout = false;
  private members = false;
  private readonly claims = new Set<number>();
  private readonly wants = new Map<number, string>();
  private over: HubError | undefined;
  private planned = false;

  constructor(clock: Clock) {
    this.clock = clock;
  }

  /**
   * Sets or removes the listener, and drops pending notifications, except for {@link levelExceeded}, which occurs only
   * once and may precede the listener.
   */
  tell(listener: ClusterListener | undefined): void {
    this.listener = listener;
    this.assignment = this.members = this.layout = false;
    this.claims.clear();
    this.wants.clear();
    if (this.over) this.plan();
  }

  assignmentChanged(): void {
    this.assignment = true;
    this.plan();
  }

  layoutChanged(): void {
    this.layout = true;
    this.plan();
  }

  membersChanged(): void {
    this.members = true;
    this.plan();
  }

  claimChanged(shard: number): void {
    this.claims.add(shard);
    this.plan();
  }

  wanted(shard: number, by: string): void {
    this.wants.set(shard, by);
    this.plan();
  }

  private plan(): void {
    if (this.planned || !this.listener) return;
    this.planned = true;
    this.clock.soon(() => {
      this.planned = false;
      this.give();
    });
  }

  outgrown(error: HubError): void {
    this.over = error;
    this.plan();
  }

  private give(): void {
    const { members, assignment, layout, over } = this;
    const claims = [...this.claims];
    const wants = [...this.wants];
    this.over = undefined;
    this.tell(this.listener);
    // Each call may stop the cluster, which removes the listener.
    if (over) this.listener?.outgrown(over);
    if (members) this.listener?.membersChanged();
    if (layout) this.listener?.layoutChanged();
    if (assignment) this.listener?.assignmentChanged();
    for (const shard of claims) this.listener?.claimChanged(shard);
    for (const [shard, by] of wants) this.listener?.wanted(shard, by);
  }
}
