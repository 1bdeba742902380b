/** The highest feature level that this version supports. A cluster runs at the lowest feature level of its brokers. */
export const FEATURE_LEVEL = 6;

/** The feature level of the previous release. No broker serves below it. */
export const MIN_FEATURE_LEVEL = 6;

/** The range of `cluster.featureLevel`. Brokers of level 4 ignore the setting, so a lower level can't be held. */
export const HELD_LEVELS = { min: 4, max: 1000 } as const;

/**
 * The feature level from which a task that comes back has state that release 0.2.0 does not know: `Flag.migrated`, and the
 * earlier sub-tasks of a replayed root. That release skips both, so their records have version 3.
 */
export const RETURN_LEVEL = 4;

/** The feature level of steps, waits, named inputs and the questions of descendants. Release 0.2.0 can't read them. */
export const JOURNAL_LEVEL = 4;

/** The feature level of direct results, which are delivered from the shard of their task. Release 0.2.0 skips them. */
export const DIRECT_RESULTS_LEVEL = 4;

/** The feature level from which brokers suggest partitions. Release 0.2.0 hashes an id that names one. */
export const SUGGESTION_LEVEL = 4;

/** The feature level from which RPC messages between brokers travel in bundles, and responses name a task's partition. */
export const BUNDLE_LEVEL = 4;

/** The feature level from which a worker has one window for all partitions, whose owners borrow credit over the links. */
export const LENDING_LEVEL = 4;

/** The level from which the owner of a parent creates its sub-task, in a single call from the gateway. */
export const CREATE_CHILD_LEVEL = 4;

/** The feature level of erasures. A broker of release 0.2.0 could neither find nor delete what it stores. */
export const ERASURE_LEVEL = 4;

/** The feature level from which a pool may have a residency. Release 0.2.0 ignores it, and can't find the pool's blobs. */
export const RESIDENCY_LEVEL = 4;

/** The feature level of replay version 2, replay warnings, cleanups, and sub-tasks that continue after a replay of their root. */
export const REPLAY_LEVEL = 5;

/** The feature level from which an input has its sender, and a question may have answerers. */
export const SENDER_LEVEL = 5;

/** The replay version of the journals that begin at {@link REPLAY_LEVEL}. */
export const REPLAY_VERSION = 2;

/** The feature level of held tasks, the versions of handlers, and sub-tasks that are published only if they exist. */
export const HOLD_LEVEL = 6;

/** The feature level from which a session's id may say that it fails over quickly. Release 0.4.0 takes it for pinned. */
export const QUICK_FAILOVER_LEVEL = 6;

/** The feature level from which an owner tells a gateway that a failure has used its task's last attempt. */
export const EXHAUSTED_LEVEL = 6;
