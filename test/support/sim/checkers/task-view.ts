import { crc32 } from 'node:zlib';
import { streamOf } from '../../../../src/broker/owner/offload/task-contents.ts';
import { entryOf, recipientOf } from '../../../../src/broker/owner/base/task-fields.ts';
import type { PackRange } from '../../../../src/core/shard/packs.ts';
import type { ShardState } from '../../../../src/core/shard/state.ts';
import { Flag, State } from '../../../../src/core/shard/task-table.ts';
import { entryBody } from '../../../../src/wire/records/entry.ts';

/** A task that moves is queued, whatever its busy policy. A migration marks a task that has a serial key. */
const MOVED_FLAGS = Flag.busyPolicy | Flag.migrated;

/** The recipient replaces `shared`, and the times replace `delay`. The others describe workers of the former cluster. */
const UNEXPORTED_FLAGS = MOVED_FLAGS | Flag.shared | Flag.delay | Flag.lost | Flag.suspect;

/** See {@link viewOf}. */
export type TaskView = ReturnType<typeof viewOf>;

/**
 * The state of a task. Reads the tables directly, so that it does not depend on the serialization under test.
 *
 * @param sealed the sealed events of the task
 */
export function viewOf(
  state: ShardState,
  slot: number,
  read: (range: PackRange) => Uint8Array,
  sealed: readonly Uint8Array[] = [],
) {
  const { tasks, deadLetters, streams, sessions } = state;
  const stream = streams.get(slot);
  const offloaded = state.offloadedOf(slot) ?? {};
  const events = Buffer.concat([...sealed, ...(offloaded.events?.ranges.map(read) ?? [])]);
  const saved = offloaded.state ? read(offloaded.state) : stream?.state;
  return {
    body: crc32(entryBody(offloaded.entry ? read(offloaded.entry) : entryOf(state, slot), 0)),
    state: tasks.state[slot]!,
    holder: tasks.state[slot] === State.leased ? sessions.text(tasks.session[slot]!) : '',
    priority: tasks.priority[slot],
    flags: tasks.flags[slot]!,
    recipient: recipientOf(state, slot),
    attempts: tasks.attempts[slot],
    deliveries: tasks.deliveries[slot],
    times: [tasks.accepted[slot]!, tasks.notBefore[slot]!, tasks.deadline[slot]!],
    deadLetter: deadLetters.get(slot),
    failures: state.failures.get(slot),
    stream: stream && {
      events: Buffer.concat([events, stream.slice()]).toString('latin1'),
      count: stream.count,
      lastKind: stream.lastKind,
      waitNumber: stream.waitNumber,
      journal: stream.journal,
      cleanups: stream.cleanups.map((cleanup) => ({ ...cleanup, task: crc32(cleanup.task) })),
      inputs: [...streamOf({ events }).inputs, ...stream.inputs],
      inputCount: stream.inputCount,
      contentBytes: stream.contentBytes,
      saved: saved && Buffer.from(saved).toString('latin1'),
      writer: stream.writer,
      ledger: stream.ledger && {
        reportedCost: stream.ledger.reportedCost,
        firstAcceptedAt: stream.ledger.firstAcceptedAt,
        nodes: [...stream.ledger.nodes],
      },
    },
  };
}

/** In another shard, no lease may continue the writes of the last writer. A migration marks a task with a serial key. */
export function withoutWriterLease({ stream, ...view }: TaskView): TaskView {
  return {
    ...view,
    flags: view.flags & ~MOVED_FLAGS,
    stream: stream && { ...stream, writer: stream.writer && { ...stream.writer, delivery: 0 } },
  };
}

/** An export at the time `now` has no leases, and its times are whole milliseconds. It requeues a running task. */
export function withoutLease(view: TaskView, now: number): TaskView {
  const { state, deliveries, attempts, stream, deadLetter } = view;
  const [accepted, notBefore, deadline] = view.times;
  return {
    ...withoutWriterLease(view),
    state: state === State.leased ? State.queued : state,
    holder: '',
    flags: view.flags & ~UNEXPORTED_FLAGS,
    deliveries: deliveries! > 0 || attempts! > 0 || stream?.writer ? 1 : 0,
    times: [accepted!, Math.max(notBefore!, now), deadline!].map(Math.floor),
    deadLetter: deadLetter && { ...deadLetter, at: Math.floor(deadLetter.at) },
  };
}
