import { create } from '@bufbuild/protobuf';
import { createRoute } from '@hono/zod-openapi';
import { GetTaskTreeRequestSchema } from '../../../wire/gen/agenthub/v1/broker_pb.ts';
import { authenticate } from '../authentication.ts';
import type { App } from '../context.ts';
import { treeDocument, treeSchema } from '../documents/tree.ts';
import { noParameters, taskPath } from '../parameters.ts';
import { json, okOrProblem } from '../responses.ts';

/** Adds the route of a task's tree. It takes no task token, because a token is for one task. */
export function addTreeRoute(app: App): void {
  app.openapi(route, async (context) => {
    const { mailbox, id: taskId } = context.req.valid('param');
    const tree = await context.var.client.getTaskTree(create(GetTaskTreeRequestSchema, { mailbox, taskId }));
    return json(context, 200, treeDocument(tree));
  });
}

const route = createRoute({
  method: 'get',
  path: '/v1/mailboxes/{mailbox}/tasks/{id}/tree',
  operationId: 'getTaskTree',
  tags: ['tasks'],
  summary: 'Get a task and its sub-tasks, with their states, times and cost',
  middleware: [authenticate] as const,
  request: { params: taskPath, ...noParameters },
  responses: okOrProblem('The tree.', treeSchema),
});
