import { z } from 'zod';
import { State } from '../../core/shard/task-table.ts';
import type { TaskName } from '../../core/task-name.ts';
import type { Done } from '../../std/done.ts';
import { onValue } from '../../std/done.ts';
import { PendingTransition } from '../owner/log/uncommitted.ts';
import { json } from '../rpc/method.ts';
import type { Router } from '../rpc/router.ts';
import type { MailboxLocator, TaskCall, TaskResponse } from '../tasks/task-rpc.ts';
import { Presence, TaskRpc } from '../tasks/task-rpc.ts';

const MARK = z.object({
  /** The id of the copy; '' removes the mark. */
  rerunId: z.string(),
  /** If it is set, any other mark stays. */
  replaces: z.string().optional(),
});
type Mark = z.infer<typeof MARK>;

const MARK_RERUN = {
  name: 'MarkRerun',
  request: json('mark of a rerun', MARK),
  response: json('earlier mark of a rerun', MARK),
};

/** Stores with a dead letter that it was run again, whichever broker owns it. */
export class RerunMarks {
  private readonly rpc: TaskRpc<Mark, Mark>;

  constructor(router: Router, broker: MailboxLocator) {
    this.rpc = new TaskRpc(router, broker, MARK_RERUN, (call, done) => this.setLocally(call, done));
  }

  /** Calls `done` when the mark is durable: with the earlier id or '', or with `undefined` if the task is no dead letter. */
  set(task: TaskName, mark: Mark, done: Done<string | undefined>): void {
    const respond = ({ value }: TaskResponse<Mark>): void => done(undefined, value?.rerunId);
    this.rpc.call(task, mark, onValue(done, respond), { isExpected: true });
  }

  private setLocally(call: TaskCall<Mark>, done: Done<TaskResponse<Mark>>): void {
    const found = call.find();
    if (!found || !('slot' in found))
      return done(undefined, { presence: found ? Presence.ended : Presence.unknown });
    const { owner, slot } = found;
    const transition = owner.log.uncommitted.transition[slot];
    if (transition === PendingTransition.migrating) return done(undefined, { presence: Presence.moving });
    if (transition !== PendingTransition.none || owner.state.tasks.state[slot] !== State.dead)
      return done(undefined, { presence: Presence.here });
    const { events } = owner.streams;
    const earlier = events.journalOf(slot).rerunId ?? '';
    const { rerunId, replaces = earlier } = call.argument;
    if (replaces === earlier)
      events.appendAlways(slot, (batch) => batch.update({ rerunId: rerunId || undefined }));
    owner.settled(() => done(undefined, { presence: Presence.here, value: { rerunId: earlier } }));
  }
}
