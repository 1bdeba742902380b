import { MessageValidator } from '../codec/validator.ts';
import { TaskMessageSchema, TaskProgressSchema, TaskResultSchema } from '../gen/eventbus/eventbus_pb.ts';

// An event bus message travels unchanged, as the payload of a native message with one of these content types.

/** The content type of an `eventbus.TaskMessage`. */
export const TASK_TYPE = 'application/protobuf; proto=eventbus.TaskMessage';
/** The content type of an `eventbus.TaskResult`. */
export const RESULT_TYPE = 'application/protobuf; proto=eventbus.TaskResult';
/** The content type of an `eventbus.TaskProgress`. */
export const PROGRESS_TYPE = 'application/protobuf; proto=eventbus.TaskProgress';

/** {@link TASK_TYPE} in UTF-8. */
export const TASK_TYPE_BYTES = Buffer.from(TASK_TYPE);
/** {@link RESULT_TYPE} in UTF-8. */
export const RESULT_TYPE_BYTES = Buffer.from(RESULT_TYPE);

/** Validates a serialized `eventbus.TaskMessage`. */
export const TASK_VALIDATOR = new MessageValidator(TaskMessageSchema);
/** Validates a serialized `eventbus.TaskResult`. */
export const RESULT_VALIDATOR = new MessageValidator(TaskResultSchema);
/** Validates a serialized `eventbus.TaskProgress`. */
export const PROGRESS_VALIDATOR = new MessageValidator(TaskProgressSchema);
