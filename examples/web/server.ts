/** Accepts jobs, and serves their status, events, approval and cancellation: node server.ts */
import { serve } from '@hono/node-server';
import { Hono } from 'hono';
import { HTTPException } from 'hono/http-exception';
import { streamSSE } from 'hono/streaming';
import { z } from 'zod';
import type { StreamEvent, TaskInfo } from '../../src/client/index.ts';
import { connect, HubError } from '../../src/client/index.ts';
import { Order, report } from './contract.ts';

const STATUSES: Record<string, 400 | 404 | 409> = {
  invalid: 400,
  not_found: 404,
  precondition: 409,
  conflict: 409,
};
const Approval = z.object({ question: z.int().positive(), approved: z.boolean() });
const Cursor = z.coerce.number().int().nonnegative().default(0);

const hub = await connect({ agent: 'web' });
const api = new Hono();

async function findReport(id: string): Promise<TaskInfo> {
  // A real back end also checks here that the report belongs to the user who has signed in.
  const task = await hub.getTask({ mailbox: report.to, id, includeHistory: true }).catch((error: unknown) => {
    // Under the policy, an unknown id is refused like the task of another requester.
    if (!(error instanceof HubError && error.code === 'permission')) throw error;
  });
  if (!task) throw new HTTPException(404);
  return task;
}

api.post('/reports', async (c) => {
  const payload = await c.req.json<z.input<typeof Order>>();
  // This only validates. The worker parses the payload, and a schema must not convert a value twice.
  Order.parse(payload);
  const { id } = await hub.publish({ to: report, payload, requester: 'web', retain: true });
  return c.json({ id }, 202);
});

api.get('/reports/:id', async (c) => {
  const task = await findReport(c.req.param('id'));
  return c.json({ state: task.state, question: task.question?.number ?? null });
});

api.get('/reports/:id/events', async (c) => {
  const task = await findReport(c.req.param('id'));
  const after = Cursor.parse(c.req.header('Last-Event-ID'));
  const { signal } = c.req.raw;
  return streamSSE(c, async (sse) => {
    try {
      for await (const event of hub.events(task, { after, progress: true, signal })) {
        const data = shown(event);
        if (data)
          await sse.writeSSE({ id: String(event.number), event: event.kind, data: JSON.stringify(data) });
      }
    } catch (error) {
      // The user has left the page, or the server is stopping.
      if (!(error instanceof HubError && error.code === 'cancelled')) throw error;
    }
  });
});

api.post('/reports/:id/approval', async (c) => {
  const { approved, question } = Approval.parse(await c.req.json());
  await hub.answer(await findReport(c.req.param('id')), approved, { question });
  return c.body(null, 204);
});

api.delete('/reports/:id', async (c) => {
  const outcome = await hub.cancel(await findReport(c.req.param('id')));
  return c.json({ outcome });
});

api.onError((error, c) => {
  if (error instanceof HTTPException) return error.getResponse();
  if (error instanceof z.ZodError || error instanceof SyntaxError)
    return c.json({ error: error.message }, 422);
  const status = error instanceof HubError && STATUSES[error.code];
  if (status) return c.json({ error: error.message }, status);
  console.error(error);
  return c.body(null, 500);
});

/** Selects what a user may see, because steps and errors can have secrets. */
function shown(event: StreamEvent): object | undefined {
  if (event.kind === 'attempt') return { attempt: event.attempt };
  if (event.kind === 'progress') return { percent: event.progress.percent };
  if (event.kind === 'output' || event.kind === 'question') return { text: event.content.text() };
  if (event.kind !== 'end') return undefined;
  const { outcome } = event.result;
  return { outcome, report: outcome === 'succeeded' ? event.result.json() : null };
}

const port = Number(process.env['PORT'] ?? 8000);
const server = serve({ fetch: api.fetch, hostname: '127.0.0.1', port });
process.once('SIGTERM', () => {
  server.close();
  // This also ends the event streams, which browsers resume at another server.
  void hub.close();
});

for await (const result of hub.results()) {
  // A real back end stores the result with the job's id here.
  console.log(`report ${result.taskId}: ${result.outcome}`);
}
