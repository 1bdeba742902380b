import { z } from 'zod';
import { base64, flag, isSet, list, object, struct, text } from './shapes.ts';

const metadata = optional(struct);
const historyLength = optional(z.int32('must be a 32-bit integer'));

const file = object({
  bytes: optional(base64),
  uri: optional(text),
  name: optional(text),
  mimeType: optional(text),
})
  .refine(({ bytes, uri }) => isSet(bytes) !== isSet(uri), 'must have exactly one of bytes and uri')
  // The SDK takes the mere key `bytes` for content.
  .transform(({ bytes, ...rest }) => (bytes === undefined ? rest : { bytes, ...rest }));

const part = z.discriminatedUnion(
  'kind',
  [
    object({ kind: z.literal('text'), text, metadata }),
    object({ kind: z.literal('file'), file, metadata }),
    object({ kind: z.literal('data'), data: struct, metadata }),
  ],
  'a part must be an object whose kind is text, file or data',
);

const pushNotificationConfig = object({
  id: optional(text),
  url: text,
  token: optional(text),
  authentication: optional(
    object({
      schemes: list(text).pipe(
        z.array(z.unknown()).max(1, 'must name one scheme, with which the broker calls'),
      ),
      credentials: optional(text),
    }),
  ),
});

const send = object({
  message: object({
    messageId: text,
    contextId: optional(text),
    taskId: optional(text),
    role: z.literal(['user', 'agent'], 'must be user or agent'),
    parts: list(part),
    metadata,
    extensions: optional(list(text)),
    referenceTaskIds: optional(list(text)),
  }),
  configuration: optional(
    object({
      acceptedOutputModes: optional(list(text)),
      pushNotificationConfig: optional(pushNotificationConfig),
      historyLength,
      // The SDK's translation would not wait if a configuration lacks this field.
      blocking: optional(flag).transform((isBlocking) => isBlocking ?? true),
    }),
  ),
  metadata,
});

/** The methods of A2A 0.3, with the types of their parameters. */
export const PARAMS_0_3 = {
  'message/send': send,
  'message/stream': send,
  'tasks/get': object({ id: text, historyLength }),
  'tasks/cancel': object({ id: text, metadata }),
  'tasks/resubscribe': object({ id: text }),
  'tasks/pushNotificationConfig/set': object({ taskId: text, pushNotificationConfig }),
  'tasks/pushNotificationConfig/get': object({ id: text, pushNotificationConfigId: optional(text) }),
  'tasks/pushNotificationConfig/list': object({ id: text }),
  'tasks/pushNotificationConfig/delete': object({ id: text, pushNotificationConfigId: text }),
  'agent/getAuthenticatedExtendedCard': object({}),
} satisfies Record<string, z.ZodType>;

/** A field that may be absent. Clients also write that as null, which the SDK would take for a value. */
function optional<T>(schema: z.ZodType<T>): z.ZodType<T | undefined> {
  return schema.nullish().transform((value) => value ?? undefined);
}
