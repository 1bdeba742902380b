/** The highest feature level that this version supports. A cluster runs at the lowest feature level of its brokers. */
export const FEATURE_LEVEL = 7;

/** The feature level of the previous release. No broker serves below it. */
export const MIN_FEATURE_LEVEL = 6;

/** The replay version of new journals. */
export const REPLAY_VERSION = 2;

/** The replay version of a journal that has begun with version 1, and continues with the events of {@link REPLAY_VERSION}. */
export const CONVERTED_REPLAY_VERSION = 3;

/** The feature level of {@link CONVERTED_REPLAY_VERSION}. */
export const CONVERSION_LEVEL = 7;

/** The feature level from which published sub-tasks outlive the success of their parent. */
export const SURVIVOR_LEVEL = 7;

/** The feature level from which a handler may be suspended for sub-tasks alone. */
export const SUSPENDED_PARENT_LEVEL = 7;

/** The feature level of `TaskParent.duplicate_only`. */
export const DUPLICATE_ONLY_LEVEL = 7;

/** The feature level from which entries have fingerprints, and checkpoints, entries and backups have the ended ids that callers have chosen. */
export const FINGERPRINT_LEVEL = 7;

/** The feature level from which a task record can share the bytes of its result with a kept result. */
export const SHARED_RESULT_LEVEL = 7;

/** The feature level from which the search index has cost entries. */
export const COST_ENTRY_LEVEL = 7;

/** The feature level from which throttles can have limits per fairness key. */
export const KEY_LIMIT_LEVEL = 7;

/** The feature level from which a replay can detach a sub-task from a root that has ended. */
export const DETACHMENT_LEVEL = 7;

/** The feature level from which replays, purges and cancellations can select tasks by their fairness key. */
export const KEY_FILTER_LEVEL = 7;

/** The feature level from which a shard marks the ids of erased tasks. */
export const ERASED_ID_LEVEL = 7;
