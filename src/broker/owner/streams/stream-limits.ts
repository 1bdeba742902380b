import { MAX_TASK_WITH_EVENTS_BYTES } from '../base/task-fields.ts';

/** The default of `limits.streamBytes` where events can't be sealed. */
const UNSEALED_STREAM_BYTES = 3 * 1024 * 1024;
/** A write crosses links in one frame. */
const MAX_RECORD_BYTES = 6 * 1024 * 1024;

/** The limits on task events, as they are configured. Default: no limit. */
export interface StreamSettings {
  readonly chunkBytes?: number;
  readonly streamBytes?: number | undefined;
  readonly journalBytes?: number;
  readonly shardStreamBytes?: number;
  readonly inputsPerTask?: number | undefined;
  /** See {@link StreamLimits.sealBytes}. Default: half of what a log record holds. */
  readonly sealBytes?: number;
}

/** The limits on task events. Errors name the configuration key of the limit that was reached. */
export interface StreamLimits {
  readonly chunkBytes: number;
  /** Limits the events, the saved state and the ledger of a task, if events can't be sealed. Steps don't count. */
  readonly streamBytes: number;
  /** Replaces {@link streamBytes} if events can be sealed. */
  readonly outputBytes: number;
  /** Limits all events of a task except repeated chunks. */
  readonly journalBytes: number;
  /** What a log record holds besides the task: its unsealed events, its saved state and its ledger. */
  readonly recordBytes: number;
  /** From this size on, the events of a task with steps are sealed. At twice this size, the writes of any task wait. */
  readonly sealBytes: number;
  readonly shardStreamBytes: number;
  readonly inputsPerTask: number;
}

/** The limits on events, lowered so that any task of at most `taskBytes` fits into one log record. */
export function streamLimitsOf(settings: StreamSettings & { readonly taskBytes: number }): StreamLimits {
  const { taskBytes, streamBytes: wanted = UNSEALED_STREAM_BYTES, chunkBytes = Infinity } = settings;
  const room = Math.min(MAX_RECORD_BYTES, MAX_TASK_WITH_EVENTS_BYTES - taskBytes);
  const streamBytes = Math.min(wanted, room);
  const recordBytes = Math.min(Math.max(wanted, UNSEALED_STREAM_BYTES), room);
  return {
    chunkBytes: Math.min(chunkBytes, streamBytes),
    streamBytes,
    outputBytes: settings.streamBytes ?? Infinity,
    journalBytes: settings.journalBytes ?? Infinity,
    recordBytes,
    sealBytes: Math.min(settings.sealBytes ?? Infinity, recordBytes / 2),
    shardStreamBytes: settings.shardStreamBytes ?? Infinity,
    inputsPerTask: settings.inputsPerTask ?? Infinity,
  };
}
