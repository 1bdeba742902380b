import type { TaskName } from '../../core/task-name.ts';
import type { HubError } from '../../std/errors.ts';
import type { PayloadRef } from '../../wire/gen/agenthub/v1/task_pb.ts';
import type { TaskKeys } from '../../wire/native/tasks/task-keys.ts';
import type { BatchAck, DuplicateReports } from './batch-ack.ts';

/** The gRPC metadata of a call. */
export interface CallMetadata {
  get(name: string): readonly unknown[];
}

/** A published schedule, which replaces one with the same id. */
export interface NewSchedule extends TaskName {
  readonly requester: string;
}

/** Keeps a publisher from ending the tasks of other requesters with a busy policy or a schedule. */
export interface PublisherRestrictions {
  /** Whether the publisher may cancel the tasks of all requesters in this mailbox. */
  mayManage(mailbox: string): boolean;
  /** Calls `done` asynchronously, with an error if the schedule must not replace the one with its id. */
  checkScheduleChange(schedule: NewSchedule, done: (error: HubError | undefined) => void): void;
}

/** The publisher of a batch: its identity, its permissions and the receivers of the outcomes. */
export interface PublishContext {
  /** The metadata of a unary call. Used only for tracing. */
  readonly metadata?: CallMetadata | undefined;
  /** The id of the publishing session, or ''. */
  readonly origin: string;
  /** Whether the session reads the results of this agent. Default: true. */
  readonly reads?: ((requester: string) => boolean) | undefined;
  /** Called with the shard of each task whose result goes to the session. */
  readonly awaitsResult?: ((requester: string, shard: number) => void) | undefined;
  /** The namespace that all names in the tasks must belong to. */
  readonly namespace: string;
  /** Authorizes each task. Returns an error if the publisher may not publish the task. */
  readonly guard: (mailbox: string, type: string, requester: string) => HubError | undefined;
  /** Throws unless the publisher may create sub-tasks of the tasks in this mailbox. */
  readonly requireParent: (mailbox: string) => void;
  /** Default: the publisher may manage all mailboxes. */
  readonly restrictions?: PublisherRestrictions | undefined;
  /** The check that must precede the append of a task, if any. It resolves with an error if the id is not free. */
  readonly idCheckOf?: ((index: number) => (() => Promise<HubError | undefined>) | undefined) | undefined;
  /** Whether the publisher has chosen the id of a task. Default: all ids are generated. */
  readonly isChosen?: ((index: number) => boolean) | undefined;
  /** For a single task whose payload has several encodings: the canonical one, by which a repeat is recognized. */
  readonly content?: Uint8Array | undefined;
  /** Checks that a schedule for a split capability stays in its partition. `done` is called asynchronously. */
  readonly checkScheduleKey?:
    | ((schedule: TaskName, keys: TaskKeys, done: (error: HubError | undefined) => void) => void)
    | undefined;
  /** Checks the upload of a task for that mailbox. `done` is called asynchronously. */
  readonly claimPayload: (ref: PayloadRef, to: string, done: (error: HubError | undefined) => void) => void;
  /**
   * Returns an error if the publisher has reached a limit. A task that is already in the log is acknowledged anyway.
   */
  readonly refusal?: ((index: number, isSubtask?: boolean) => HubError | undefined) | undefined;
  readonly ack: BatchAck;
  /** Counts each task for the session balancer. */
  readonly traffic?: { record(shard: number): void; recordSplit(): void } | undefined;
  /** Is told of each task for a split capability. */
  readonly suggestions?: { record(mailbox: string, taskBytes: number): void } | undefined;
  /** Called for each task without an id, with the id that it was assigned. */
  readonly assigned: (index: number, id: string) => void;
  /** Called for each broadcast, with the number of recipients. */
  readonly recipients: (index: number, count: number) => void;
  /** Default: no task is checked. */
  readonly duplicates?: DuplicateReports | undefined;
}
