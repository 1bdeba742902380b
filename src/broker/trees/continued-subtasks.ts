import { sourceMailbox } from '../../core/mailbox-name.ts';
import { EventKind } from '../../core/shard/event-kinds.ts';
import { State } from '../../core/shard/task-table.ts';
import type { TaskName } from '../../core/task-name.ts';
import type { Clock } from '../../std/clock.ts';
import type { Done } from '../../std/done.ts';
import { onValue } from '../../std/done.ts';
import { HubError } from '../../std/errors.ts';
import { ByteReader, ByteWriter } from '../../wire/codec/bytes.ts';
import type { TreeName } from '../../wire/records/tree-message.ts';
import { readTaskName, writeTaskName } from '../../wire/records/tree-message.ts';
import type { Owner } from '../owner/owner.ts';
import { parentOf } from '../owner/base/task-fields.ts';
import type { RpcMethod } from '../rpc/method.ts';
import type { Router } from '../rpc/router.ts';
import type { MailboxLocator, TaskCall, TaskResponse } from '../tasks/task-rpc.ts';
import { Presence, TaskRpc } from '../tasks/task-rpc.ts';
import { continuedEntry } from './continued-entry.ts';
import type { Address } from './earlier-subtasks.ts';
import { afterApplied, withEarlierRun } from '../tasks/live-task.ts';

/** The tree of an earlier run, and the entry that is published with its id. */
interface Request extends TreeName {
  readonly entry: Uint8Array;
}

/** An entry that replaces the earlier run when it arrives at this address. */
export interface Continued extends Address {
  readonly entry: Uint8Array;
}

/** Request: `root | u32 replays | entry`. Response: `text partition | u16 shard | entry`. */
const CONTINUE_SUBTASK: RpcMethod<Request, Continued> = {
  name: 'ContinueSubtask',
  request: {
    write({ root, replays = 0, entry }) {
      const writer = new ByteWriter(entry.length + 256);
      writeTaskName(writer, root);
      writer.u32(replays);
      writer.bytes(entry);
      return writer.written();
    },
    read(bytes) {
      const reader = new ByteReader(bytes);
      return { root: readTaskName(reader), replays: reader.u32(), entry: bytes.subarray(reader.at) };
    },
  },
  response: {
    write({ partition, shard, entry }) {
      const writer = new ByteWriter(entry.length + 256);
      writer.text(partition);
      writer.u16(shard);
      writer.bytes(entry);
      return writer.written();
    },
    read(bytes) {
      const reader = new ByteReader(bytes);
      return { partition: reader.text(), shard: reader.u16(), entry: bytes.subarray(reader.at) };
    },
  },
};

/**
 * Fetches the state of a failed or cancelled sub-task that its replayed root publishes again. The root's owner sends the state
 * back with the new entry, in the record of the new node. The earlier run stays until then, so no crash can lose its journal.
 */
export class ContinuedSubtasks {
  private readonly clock: Clock;
  private readonly rpc: TaskRpc<Request, Continued>;

  constructor(router: Router, broker: MailboxLocator) {
    this.clock = router.options.clock;
    this.rpc = new TaskRpc(router, broker, CONTINUE_SUBTASK, (call, done) => this.fetchLocally(call, done));
  }

  /** The value is `undefined` if no shard has the state of the earlier run. */
  fetch(task: TaskName, request: Request, done: Done<Continued | undefined>): void {
    const respond = ({ value }: TaskResponse<Continued>): void => done(undefined, value);
    this.rpc.call(task, request, onValue(done, respond), { isExpected: true });
  }

  private fetchLocally(
    call: TaskCall<Request>,
    done: Done<TaskResponse<Continued>>,
    isPrepared = false,
  ): void {
    withEarlierRun(call, this.clock, done, (owner, slot) => {
      const { state, shard, offload } = owner;
      // The dead letter of a detached sub-task may have been replayed by itself.
      if (state.tasks.state[slot] !== State.dead) return done(undefined, { presence: Presence.here });
      if (!isPrepared) {
        prepare(owner, slot, this.clock.now());
        return afterApplied(owner, () => this.fetchLocally(call, done, true));
      }
      const partition = sourceMailbox(state.mailboxes.name(state.tasks.mailbox[slot]!));
      const times = { accepted: state.tasks.accepted[slot]!, notBefore: state.tasks.notBefore[slot]! };
      offload.contents.load(
        slot,
        onValue(done, (whole) => {
          const entry = continuedEntry(call.argument.entry, { ...whole, ...times }, this.clock.now());
          if (entry instanceof HubError) return done(entry, undefined);
          done(undefined, { presence: Presence.here, value: { partition, shard, entry } });
        }),
      );
    });
  }
}

/** Writes the events of a replay. A publish may be repeated many times, for example while the backlog is full. */
function prepare({ state, streams, tasks, trees }: Owner, slot: number, now: number): void {
  const stream = state.streams.get(slot);
  const isRestarted =
    stream?.lastKind === EventKind.attempt && (!stream.journal.hasSteps || stream.writer?.session === '');
  if (!isRestarted && !streams.events.hasPending(slot)) streams.events.restart(slot, now);
  tasks.repairs.reserve(slot, now);
  if (!parentOf(state, slot)?.detached) return;
  for (const node of trees.writer.ledgerOf(slot)?.asking() ?? [])
    trees.writer.change(slot, { nodes: [trees.writer.closeQuestion(slot, node, now)] });
}
