import type { Progress } from '../../wire/gen/agenthub/v1/task_pb.ts';
import { BoundedCache } from '../../std/collections/bounded-cache.ts';
import { name } from '../base/checks.ts';
import type { Session } from '../session/session.ts';
import { TaskProgress } from '../tasks/messages.ts';
import { Inbox } from './inbox.ts';

/** How many caller-chosen task ids are remembered as published by this connection. */
const MAX_CHOSEN_IDS = 10_000;
/** Above this many requesters, idle ones are evicted, because a broker limits the agents of a session. */
const MAX_REQUESTERS = 1_000;

/** The inboxes of a connection, one for each requester. */
export class Inboxes {
  private readonly session: Session;
  private readonly byAgent = new Map<string, Inbox>();
  /** The most recent caller-chosen task ids. */
  private readonly chosenIds = new BoundedCache<true>(MAX_CHOSEN_IDS);

  constructor(session: Session) {
    this.session = session;
  }

  /** The inbox of an agent, which is created if there is none. */
  of(agent: string): Inbox {
    let inbox = this.byAgent.get(agent);
    if (inbox === undefined) {
      for (const [former, one] of this.byAgent) {
        if (this.byAgent.size < MAX_REQUESTERS) break;
        if (one.detachIfUnused()) this.byAgent.delete(former);
      }
      inbox = new Inbox(this.session, name(agent, 'agent'), this.isOwn);
      this.byAgent.set(agent, inbox);
    }
    return inbox;
  }

  /** The inbox of an agent; undefined if there is none. */
  get(agent: string): Inbox | undefined {
    return this.byAgent.get(agent);
  }

  values(): Iterable<Inbox> {
    return this.byAgent.values();
  }

  /** Remembers that this connection publishes a task with an id that it has not generated. */
  addChosenId(taskId: string): void {
    this.chosenIds.set(taskId, true);
  }

  progressed(progress: Progress): void {
    this.byAgent.get(progress.requester)?.progressed(new TaskProgress(progress));
  }

  private readonly isOwn = (taskId: string): boolean =>
    this.session.taskIds.isOwn(taskId) || this.chosenIds.get(taskId) === true;
}
