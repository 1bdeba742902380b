/** The TypeScript SDK: the public API for programs that use AgentHub. */
export { connect, addressFromEnv } from './hub/connect.ts';
export type { ConnectOptions } from './hub/connect.ts';
export type { TlsOptions } from './connection/dial.ts';
export type { Logger } from './base/logger.ts';
export { isReplaying, logFields, pinoOptions } from './base/log-context.ts';
export type { PinoOptions, TaskLogFields } from './base/log-context.ts';
export type { Hub } from './hub/hub.ts';
export type { Mailbox } from './tasks/mailboxes.ts';
export type { RequestOptions } from './publishing/request.ts';
export type { PublishOptions } from './session/publisher.ts';
export type { SessionState } from './connection/connector.ts';
export type {
  BusyPolicy,
  Cancellation,
  Durability,
  Payload,
  Priority,
  ReceivedTask,
  Repetition,
  TaskInput,
  TaskKeys,
  TaskOutcome,
  TaskProgress,
  TaskResult,
} from './tasks/messages.ts';
export { upload } from './values/upload.ts';
export type { Upload, UploadOptions } from './values/upload.ts';
export type { UploadSource } from './values/upload-source.ts';
export type { BatchOutcome, PublishOutcome, Receipt, TaskHandle } from './session/publisher.ts';
export type {
  OpenQuestion,
  TaskCause,
  TaskInfo,
  TaskQuery,
  TaskRecord,
  TaskState,
  TaskWait,
} from './queries/task-query.ts';
export type { ParentInput, TaskParent } from './tasks/task-parent.ts';
export type { TaskTree, TreeTask } from './queries/task-tree.ts';
export type { CostGap, CostGroup, CostQuery, CostReport, CostSum } from './queries/cost-report.ts';
export type { HistoryGap, SearchFilters, TaskSearch } from './queries/task-search.ts';
export type { EventsOptions, StreamOptions, TaskStream } from './events/task-stream.ts';
export type {
  AttemptEvent,
  EarlyInputEvent,
  EndEvent,
  InputEvent,
  OutputEvent,
  ProgressEvent,
  QuestionEvent,
  StepEvent,
  StreamEvent,
  SubtaskQuestionClosedEvent,
  SubtaskQuestionEvent,
  WaitEvent,
} from './tasks/stream-event.ts';
export type { Content, Input } from './values/content.ts';
export type { TaskRef } from './tasks/task-address.ts';
export type { TaskAddress, TaskSelector } from './tasks/task-address.ts';
export type { AnswerOptions, AnswerOutcome } from './publishing/answer.ts';
export type { QuestionHandler } from './publishing/question-responder.ts';
export type { TaskContext } from './job/task-context.ts';
export type {
  AskOptions,
  RunningStep,
  SenderOptions,
  SleepOptions,
  StepBody,
  StepOptions,
  Stored,
  TakeOptions,
} from './steps/context.ts';
export type { HandlerOptions, OnChange } from './steps/handler-options.ts';
export type { Sender } from './steps/senders.ts';
export { senderOf } from './steps/senders.ts';
export { OUTAGE_RETRY } from './steps/retry-policy.ts';
export type { RetryOptions, StepDefaults } from './steps/retry-policy.ts';
export type { ReplayWarning } from './tasks/replay-warning.ts';
export type { CleanupOptions } from './subtasks/cleanup.ts';
export type { TaskStep } from './steps/task-steps.ts';
export type {
  SubtaskInput,
  SubtaskOptions,
  SubtaskPublishOptions,
  SubtaskRequestOptions,
} from './subtasks/subtasks.ts';
export type { Handler, Worker, WorkOptions } from './workers/worker.ts';
export type { TypedHandler, TypedTask } from './workers/typed-handler.ts';
export { contract } from './contracts/contract.ts';
export type { Contract, ContractOptions, ContractTask } from './contracts/contract.ts';
export type { ContractOutcome, ContractResult, TypedResult } from './contracts/results.ts';
export type { ContractEvent, ContractStream } from './contracts/stream.ts';
export type { JsonSchema, Schema, StandardSchema } from './values/schema.ts';
export type { AgentCard, CardOptions } from './queries/card.ts';
export type { Throttle, ThrottleLimit } from './queries/controls.ts';
export type { CancelTasksOptions } from './queries/cancel-tasks.ts';
export type { DeadLetterIds, ReplayOptions, ReplayResult } from './queries/dead-letters.ts';
export type { EraseOptions, Erasure, ErasureSelector, ErasureWaitOptions } from './queries/erasures.ts';
export type { BatchHandler, BatchWorker } from './workers/batch-worker.ts';
export type { Delivery } from './connection/delivery.ts';
export type { Listener } from './workers/listener.ts';
export type { TaskEvent, Watcher } from './events/watcher.ts';
export { AnswerTimeout, PermanentError, RetryLater, StepError, TaskFailedError } from './tasks/failures.ts';
export type { RetryLaterOptions, StepFailure } from './tasks/failures.ts';
export { HubError } from '../std/errors.ts';
export type { ErrorCode } from '../std/errors.ts';
/** Service descriptors, for `hub.call`. */
export { Admin } from '../wire/gen/agenthub/v1/admin_pb.ts';
export { Broker } from '../wire/gen/agenthub/v1/broker_pb.ts';
