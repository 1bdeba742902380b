import { count, size, sizeOrShare, UNBOUNDED, shareOf } from '../kinds.ts';
import { GIB, key, KIB, MIB, optional, section } from './builders.ts';

const MIN_HIGH_WATER_BYTES = 64 * MIB;

/** `limits.memoryHighWaterBytes` in bytes, if it is that percentage of `memoryBytes`. */
export function highWaterBytes(percent: number, memoryBytes: number): number {
  return shareOf(memoryBytes, percent, MIN_HIGH_WATER_BYTES);
}

/** The configuration keys `limits.*`. A percentage is a share of `memoryBytes`. */
export function limitsSection(memoryBytes: number) {
  return section(
    'Beyond a limit, clients get RESOURCE_EXHAUSTED with the name of the limit and a retry delay.',
    {
      taskBytes: key(
        size(KIB, 6 * MIB),
        '4MiB',
        'Largest task, result or progress report. At most a quarter of `data.maxBytes` or `nats.maxBytesPerShard`.',
      ),
      payloadBytes: key(
        size(0, 2 * GIB),
        '256MiB',
        'Largest payload or result that is uploaded as a stream. 0 refuses uploads.',
      ),
      payloadTransfers: key(
        count(1, 10_000),
        '64',
        'Concurrent uploads of large payloads at this broker, and as many downloads. Each takes about 2 MiB of memory.',
      ),
      chunkBytes: key(size(KIB, MIB), '256KiB', 'Largest chunk of output, question, input or saved state.'),
      journalBytes: key(
        size(KIB, GIB),
        '320MiB',
        'Bytes of all events of one task: its output, inputs and steps, including those of earlier attempts. The default has room for one result of the size of an upload.',
      ),
      streamBytes: optional(
        size(KIB, GIB),
        'Bytes of the events of one task without its steps, together with its state and its sub-tasks. Default: no limit of their own, or 3 MiB without a blob store.',
      ),
      shardStreamBytes: key(
        size(KIB, UNBOUNDED),
        '256MiB',
        'Bytes of events that one shard holds in memory, and of ended tasks that the history has not stored yet. At most a quarter of its share of `data.maxBytes` or `nats.maxBytesPerShard`.',
      ),
      inputsPerTask: optional(
        count(0, 10_000),
        'Questions that one task may ask in all. The task may get as many early inputs. Default: no limit. A task always keeps at most 100 inputs that it has not taken, plus 100 that are reserved for other senders.',
      ),
      treeDepth: key(count(0, 1000), '16', 'Levels of sub-tasks below a task that has no parent.'),
      childrenPerTask: key(count(0, 10_000), '10000', 'Direct sub-tasks of one task.'),
      treeTasks: key(count(0, 10_000), '10000', 'Sub-tasks in one tree.'),
      readers: key(count(1, 1_000_000), '10000', 'Readers of task events at this broker.'),
      batchTasks: key(count(1, 100_000), '10000', 'Tasks in one batch.'),
      sessions: key(count(1, 1_000_000), '20000', 'Client sessions.'),
      agentsPerSession: key(count(1, 1_000_000), '10000', 'Agents in one session.'),
      sessionsPerPrincipal: key(
        count(0, 1_000_000),
        '0',
        'Sessions and event bus streams of one principal at this broker. 0: no limit. The limits per principal do not apply to administrators.',
      ),
      agentsPerPrincipal: key(
        count(0, 100_000_000),
        '0',
        'Agents of one principal at this broker. 0: no limit.',
      ),
      queuedBytesPerPrincipal: key(
        size(0, UNBOUNDED),
        '0',
        'Bytes of unacknowledged tasks of one principal. 0: no limit.',
      ),
      attachmentsPerSession: key(
        count(1, 1_000_000),
        '20000',
        'Mailboxes that one session works on or listens to.',
      ),
      window: key(
        count(1, 65_536),
        '4096',
        'Unfinished tasks that may be leased to a worker in one mailbox.',
      ),
      mailboxes: key(
        count(1, 100_000_000),
        '1000000',
        'Mailboxes that are not empty, or have workers or listeners.',
      ),
      mailboxDepth: key(count(1, 100_000_000), '10000000', 'Tasks queued in one mailbox.'),
      mailboxBytes: key(size(MIB, UNBOUNDED), '1024GiB', 'Bytes queued in one mailbox.'),
      memoryHighWaterBytes: key(
        sizeOrShare(MIN_HIGH_WATER_BYTES, memoryBytes),
        '70%',
        'Memory above which publishes are refused; in a cluster it includes headroom for the shards of a failed broker. A percentage is of the container, or the machine, and follows a resize of the container.',
      ),
    },
  );
}
