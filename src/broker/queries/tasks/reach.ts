import { z } from 'zod';
import { bareName } from '../../../core/namespace.ts';
import { withoutPartition } from '../../../core/placement/rules.ts';
import type { StateView } from '../../../core/shard/state-view.ts';
import { Glob } from '../../../std/glob.ts';
import { fieldsOf } from '../../owner/base/task-fields.ts';
import type { Codec, Scoped } from '../../rpc/method.ts';
import { json, scoped } from '../../rpc/method.ts';

/**
 * Restricts a list to the tasks that are in some mailboxes, or have one requester. The shards apply it, because the
 * lengths and tokens of pages that are filtered later would show that other tasks exist.
 */
export interface Reach {
  /** Globs of unqualified names. */
  readonly mailboxes: readonly string[];
  /** Qualified. '' means none. */
  readonly requester: string;
}

/** A request for the tasks of a namespace, or for those within a {@link Reach}. */
export interface TasksRequest<T> extends Scoped<T> {
  readonly reach?: Reach | undefined;
}

const reachCodec = json<Reach>('reach', z.object({ mailboxes: z.array(z.string()), requester: z.string() }));

/** Begins no protobuf message, because there is no field 0. */
const HAS_REACH = 1;
const LINE_FEED = 10;

/** Like {@link scoped}. A request with a reach begins with `1 | JSON | line feed`. */
export function withReach<T>(codec: Codec<T>): Codec<TasksRequest<T>> {
  const rest = scoped(codec);
  return {
    write({ reach, ...request }) {
      const bytes = rest.write(request);
      if (!reach) return bytes;
      return Buffer.concat([Buffer.of(HAS_REACH), reachCodec.write(reach), Buffer.of(LINE_FEED), bytes]);
    },
    read(bytes) {
      if (bytes[0] !== HAS_REACH) return rest.read(bytes);
      const end = bytes.indexOf(LINE_FEED);
      return { ...rest.read(bytes.subarray(end + 1)), reach: reachCodec.read(bytes.subarray(1, end)) };
    },
  };
}

/** Whether the task in a slot is within a {@link Reach}. It disregards the namespace. */
export type ReachTest = (state: StateView, slot: number) => boolean;

/** Compiles a reach for one scan. */
export function reachTest({ mailboxes, requester }: Reach): ReachTest {
  const globs = mailboxes.map((pattern) => new Glob(pattern));
  const matches = new Map<string, boolean>();
  return (state, slot) => {
    const name = state.mailboxes.name(state.tasks.mailbox[slot]!);
    let isMatch = matches.get(name);
    if (isMatch === undefined) {
      const mailbox = withoutPartition(bareName(name));
      isMatch = globs.some((glob) => glob.matches(mailbox));
      matches.set(name, isMatch);
    }
    return isMatch || (requester !== '' && fieldsOf(state, slot).requester === requester);
  };
}
