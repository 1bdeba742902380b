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
  private readonly handoverRequests = new Map<number, string>();
  private levelError: HubError | undefined;
  private scheduled = false;

  constructor(clock: Clock) {
    this.clock = clock;
  }

  /**
   * Sets or removes the listener, and drops pending notifications, except for {@link levelExceeded}, which occurs only
   * once and may precede the listener.
   */
  setListener(listener: ClusterListener | undefined): void {
    this.listener = listener;
    this.assignment = this.members = this.layout = false;
    this.claims.clear();
    this.handoverRequests.clear();
    if (this.levelError) this.schedule();
  }

  assignmentChanged(): void {
    this.assignment = true;
    this.schedule();
  }

  layoutChanged(): void {
    this.layout = true;
    this.schedule();
  }

  membersChanged(): void {
    this.members = true;
    this.schedule();
  }

  claimChanged(shard: number): void {
    this.claims.add(shard);
    this.schedule();
  }

  handoverRequested(shard: number, by: string): void {
    this.handoverRequests.set(shard, by);
    this.schedule();
  }

  private schedule(): void {
    if (this.scheduled || !this.listener) return;
    this.scheduled = true;
    this.clock.soon(() => {
      this.scheduled = false;
      this.notify();
    });
  }

  levelExceeded(error: HubError): void {
    this.levelError = error;
    this.schedule();
  }

  private notify(): void {
    const { members, assignment, layout, levelError } = this;
    const claims = [...this.claims];
    const handoverRequests = [...this.handoverRequests];
    this.levelError = undefined;
    this.setListener(this.listener);
    // Each call may stop the cluster, which removes the listener.
    if (levelError) this.listener?.levelExceeded(levelError);
    if (members) this.listener?.membersChanged();
    if (layout) this.listener?.layoutChanged();
    if (assignment) this.listener?.assignmentChanged();
    for (const shard of claims) this.listener?.claimChanged(shard);
    for (const [shard, by] of handoverRequests) this.listener?.handoverRequested(shard, by);
  }
}
