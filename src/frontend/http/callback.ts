import type { RouteConfig } from '@hono/zod-openapi';
import type { WebhookFormat } from '../../api/webhooks/format.ts';
import { serialize } from '../../transport/http/api/json.ts';
import { OutputFold } from '../../wire/native/tasks/task-answer.ts';
import { endedDocument } from './documents/task.ts';

/** The request to the callback URL of a task: one, with the document that `wait` would return, and the namespace. */
export const callbackFormat: WebhookFormat = ({ namespace }) => {
  const output = new OutputFold();
  return (next) => {
    output.apply(next);
    const { event } = next;
    if (event.case !== 'end') return [];
    const body = (): string => serialize({ ...endedDocument(output.answer(event.value)), namespace });
    return [{ contentType: 'application/json', body }];
  };
};

const NAMESPACE_SCHEMA = {
  type: 'object' as const,
  required: ['namespace'],
  properties: {
    namespace: {
      type: 'string' as const,
      description: "The task's namespace. All namespaces share the secrets.",
    },
  },
};

/** That request, for the OpenAPI document. */
export const CALLBACK_OPERATION = {
  summary: 'The task has ended',
  description: 'Sent at least once, and signed by the convention of Standard Webhooks.',
  security: [],
  parameters: Object.entries({
    'webhook-id': 'The same in every attempt.',
    'webhook-timestamp': 'The time of this attempt, in Unix seconds.',
    'webhook-signature': '`v1,` and an HMAC in base64, for each secret, separated by spaces.',
  }).map(([name, description]) => ({
    name,
    description,
    in: 'header' as const,
    required: true,
    schema: { type: 'string' as const },
  })),
  requestBody: {
    required: true,
    content: {
      'application/json': { schema: { allOf: [{ $ref: '#/components/schemas/Task' }, NAMESPACE_SCHEMA] } },
    },
  },
  responses: {
    '2XX': { description: 'Received.' },
    '410': { description: 'The broker gives up at once.' },
    default: { description: 'The broker tries again later.' },
  },
} satisfies NonNullable<RouteConfig['callbacks']>[string][string];
