import type { RouteConfig } from '@hono/zod-openapi';
import type { WebhookFormat } from '../../api/webhooks/format.ts';
import { serialize } from '../../transport/http/api/json.ts';
import { endedDocument } from './documents/task.ts';

/** The request to the callback URL of a task: one, with the document that `wait` would return at its end. */
export const callbackFormat: WebhookFormat =
  () =>
  ({ event }) =>
    event.case === 'end'
      ? [{ contentType: 'application/json', body: () => serialize(endedDocument(event.value)) }]
      : [];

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
    content: { 'application/json': { schema: { $ref: '#/components/schemas/Task' } } },
  },
  responses: {
    '2XX': { description: 'Received.' },
    '410': { description: 'The broker gives up at once.' },
    default: { description: 'The broker tries again later.' },
  },
} satisfies NonNullable<RouteConfig['callbacks']>[string][string];
