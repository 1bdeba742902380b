import { create } from '@bufbuild/protobuf';
import { createRoute, z } from '@hono/zod-openapi';
import { groupOfFairnessKey } from '../../../core/dead-letter-group.ts';
import { deadMailbox } from '../../../core/mailbox-name.ts';
import { invalid } from '../../../std/errors.ts';
import {
  PurgeMailboxRequestSchema,
  ReplayDeadLettersRequestSchema,
} from '../../../wire/gen/agenthub/v1/admin_pb.ts';
import { ListTasksRequestSchema, TaskState } from '../../../wire/gen/agenthub/v1/broker_pb.ts';
import { ADMINISTRATION } from '../authentication.ts';
import type { App } from '../context.ts';
import { deadLetterGroupDocument, deadLetterGroupSchema } from '../documents/dead-letter-group.ts';
import { taskSchema, viewDocument } from '../documents/task.ts';
import { boundOf, timeSchema } from '../documents/time.ts';
import { boolean, commonHeaders, integer, mailboxPath, paging, repeated, text } from '../parameters.ts';
import { json, missingPools, nextPageOf, nextPageToken, okOrProblem } from '../responses.ts';

/** Adds the routes that group, list, replay and delete dead letters. */
export function addDeadLetterRoutes(app: App): void {
  app.openapi(groupsRoute, async (context) => {
    const list = await context.var.client.listDeadLetterGroups(context.req.valid('query').mailbox ?? '');
    return json(context, 200, { ...list, groups: list.groups.map(deadLetterGroupDocument) });
  });

  app.openapi(listRoute, async (context) => {
    const {
      payload: includeTask = false,
      group: deadLetterGroup = '',
      fairnessKey = '',
      ...same
    } = context.req.valid('query');
    const request = {
      ...context.req.valid('param'),
      ...same,
      includeTask,
      deadLetterGroup,
      fairnessKey,
      states: [TaskState.DEAD],
    };
    const page = await context.var.client.listTasks(create(ListTasksRequestSchema, request));
    return json(context, 200, {
      tasks: page.tasks.map(viewDocument),
      ...nextPageOf(page),
      missingPools: page.missingPools,
    });
  });

  app.openapi(replayRoute, async (context) => {
    const { confirm = false, budget = 0, ...query } = context.req.valid('query');
    const request = { ...context.req.valid('param'), ...selectionOf(query), confirm, budget: BigInt(budget) };
    const { replayed, skipped, skippedReruns, warning } = await context.var.client.admin.replayDeadLetters(
      create(ReplayDeadLettersRequestSchema, request),
    );
    return json(context, 200, {
      replayed: Number(replayed),
      ...(skipped > 0n ? { skipped: Number(skipped) } : {}),
      ...(skippedReruns > 0n ? { skippedReruns: Number(skippedReruns) } : {}),
      ...(warning === '' ? {} : { warning }),
    });
  });

  app.openapi(purgeRoute, async (context) => {
    const mailbox = deadMailbox(context.req.valid('param').mailbox);
    const request = { mailbox, ...selectionOf(context.req.valid('query')) };
    const { purged } = await context.var.client.admin.purgeMailbox(
      create(PurgeMailboxRequestSchema, request),
    );
    return json(context, 200, { purged: Number(purged) });
  });
}

/** The fields of a request for a {@link selection}. */
export function selectionOf(query: z.infer<typeof selection.query>): {
  taskIds: string[];
  group: string;
  untilMs: bigint;
} {
  const { id = [], group = '', fairnessKey, until } = query;
  if (fairnessKey !== undefined && group !== '') throw invalid('fairnessKey', "can't be combined with group");
  // 0 would select all.
  return {
    taskIds: id,
    group: fairnessKey === undefined ? group : groupOfFairnessKey(fairnessKey),
    untilMs: boundOf(until),
  };
}

const groupKey = text.optional().describe('Only the dead letters of the group with this key.');
const ofFairnessKey = text.optional().describe('Only the dead letters with this fairness key.');

/** The parameters that select dead letters. */
export const selection = {
  params: mailboxPath,
  query: z.strictObject({
    id: repeated(text).optional().describe('The ids of the dead letters. Default: all.'),
    group: groupKey,
    fairnessKey: ofFairnessKey,
    until: timeSchema.optional().describe('Only those that were dead-lettered at or before this time.'),
  }),
  headers: commonHeaders,
};

const groupsRoute = createRoute({
  method: 'get',
  path: '/v1/dead-letter-groups',
  operationId: 'listDeadLetterGroups',
  ...ADMINISTRATION,
  summary: 'Group dead letters by mailbox, reason and error',
  request: {
    query: z.strictObject({ mailbox: text.optional().describe('Default: all mailboxes.') }),
    headers: commonHeaders,
  },
  responses: okOrProblem(
    'The largest groups.',
    z.object({
      groups: z.array(deadLetterGroupSchema).describe('At most 100, largest first.'),
      total: z.int().describe('The number of dead letters, including those of omitted groups.'),
      omittedGroups: z.int(),
      missingPools,
    }),
  ),
});

const listRoute = createRoute({
  method: 'get',
  path: '/v1/mailboxes/{mailbox}/dead-letters',
  operationId: 'listDeadLetters',
  ...ADMINISTRATION,
  summary: 'List the dead letters of a mailbox',
  request: {
    params: mailboxPath,
    query: z.strictObject({
      payload: boolean.optional().describe('Include the payloads.'),
      group: groupKey,
      fairnessKey: ofFairnessKey,
      ...paging,
    }),
    headers: commonHeaders,
  },
  responses: okOrProblem('One page.', z.object({ tasks: z.array(taskSchema), nextPageToken, missingPools })),
});

const replayRoute = createRoute({
  method: 'post',
  path: '/v1/mailboxes/{mailbox}/dead-letters/replay',
  operationId: 'replayDeadLetters',
  ...ADMINISTRATION,
  summary: 'Put dead letters back into their mailbox, with their attempts reset',
  request: {
    ...selection,
    query: selection.query.extend({
      confirm: boolean
        .optional()
        .describe(
          'Also replay the tasks in `id` that were run again, and those whose replay may repeat or omit an effect: their work may have been undone, they began over 24 hours ago, or a published sub-task may stay undone. Otherwise only the others are replayed, and the response is 409 with the field `confirm`.',
        ),
      budget: integer(1, Number.MAX_SAFE_INTEGER)
        .optional()
        .describe(
          'Raise the budget of each task to this total, which includes what the task has spent. If that is not possible for some tasks, only the others are replayed, and the response is 409 with the field `budget`.',
        ),
    }),
  },
  responses: okOrProblem(
    'How many were replayed.',
    z.object({
      replayed: z.int(),
      warning: z.string().optional().describe('Explains `skipped` and `skippedReruns`.'),
      skippedReruns: z
        .int()
        .optional()
        .describe('Dead letters that stay, because they were run again and the request has no `id`.'),
      skipped: z
        .int()
        .optional()
        .describe(
          'Dead letters that stay: tasks with `no_replay`, such as A2A tasks, and sub-tasks that their root or parent may still continue.',
        ),
    }),
  ),
});

const purgeRoute = createRoute({
  method: 'delete',
  path: '/v1/mailboxes/{mailbox}/dead-letters',
  operationId: 'purgeDeadLetters',
  ...ADMINISTRATION,
  summary: 'Delete dead letters',
  request: selection,
  responses: okOrProblem('How many were deleted.', z.object({ purged: z.int() })),
});
