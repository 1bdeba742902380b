import { Role, TaskState } from '@a2a-js/sdk';
import { z } from 'zod';
import { base64, flag, isSet, list, object, struct, text } from './shapes.ts';

const INT32 = 'must be a 32-bit integer';
const int32 = z.union([z.int32(INT32), text.regex(/^-?\d{1,9}$/, INT32)], INT32);
const timestamp = z.iso.datetime({ offset: true, error: 'must be a time such as 2026-01-31T12:00:00Z' });

const part = message({
  text,
  raw: base64,
  url: text,
  data: z.unknown(),
  metadata: struct,
  filename: text,
  mediaType: text,
}).refine(
  (fields) => ['text', 'raw', 'url', 'data'].filter((name) => isSet(fields[name])).length === 1,
  'must have exactly one of text, raw, url and data, and not as null',
);

const pushConfig = request({
  id: text,
  taskId: text,
  url: text,
  token: text,
  authentication: message({ scheme: text, credentials: text }),
});

const send = request({
  message: message({
    messageId: text,
    contextId: text,
    taskId: text,
    role: enumeration(Role),
    parts: list(part),
    metadata: struct,
    extensions: list(text),
    referenceTaskIds: list(text),
  }),
  configuration: message({
    acceptedOutputModes: list(text),
    taskPushNotificationConfig: pushConfig,
    historyLength: int32,
    returnImmediately: flag,
  }),
  metadata: struct,
});

/** The methods of A2A 1.0, with the types of their parameters in ProtoJSON. The agent checks what the values mean. */
export const PARAMS = {
  SendMessage: send,
  SendStreamingMessage: send,
  GetTask: request({ id: text, historyLength: int32 }),
  ListTasks: request({
    contextId: text,
    status: enumeration(TaskState),
    pageSize: int32,
    pageToken: text,
    historyLength: int32,
    statusTimestampAfter: timestamp,
    includeArtifacts: flag,
  }),
  CancelTask: request({ id: text, metadata: struct }),
  SubscribeToTask: request({ id: text }),
  CreateTaskPushNotificationConfig: pushConfig,
  GetTaskPushNotificationConfig: request({ taskId: text, id: text }),
  ListTaskPushNotificationConfigs: request({ taskId: text, pageSize: int32, pageToken: text }),
  DeleteTaskPushNotificationConfig: request({ taskId: text, id: text }),
  GetExtendedAgentCard: request({}),
} satisfies Record<string, z.ZodType>;

type Fields = Readonly<Record<string, z.ZodType>>;

function request(fields: Fields): z.ZodType<Record<string, unknown>> {
  return message({ tenant: text, ...fields });
}

/** In ProtoJSON, every field may be absent or null, and may also be spelled as in the `.proto` file. */
function message(fields: Fields): z.ZodType<Record<string, unknown>> {
  const shape: Record<string, z.ZodType> = {};
  const aliases = new Map<string, string>();
  for (const [name, schema] of Object.entries(fields)) {
    const alias = name.replace(/[A-Z]/g, (letter) => `_${letter.toLowerCase()}`);
    shape[name] = shape[alias] = schema.nullish();
    if (alias !== name) aliases.set(name, alias);
  }
  return object(shape).check(({ value, issues }) => {
    for (const [name, alias] of aliases)
      if (isSet(value[name]) && isSet(value[alias]))
        issues.push({ code: 'custom', input: value, path: [alias], message: `repeats ${name}` });
  });
}

/** A value of a protobuf enum, by name or by number. */
function enumeration(values: Readonly<Record<string, string | number>>): z.ZodType {
  const known = Object.entries(values).filter(([, number]) => typeof number === 'number' && number >= 0);
  const names = known.slice(1).map(([name]) => name);
  return z.literal(known.flat(), `must be one of ${names.join(', ')}`);
}
