import { expect, test } from '@jest/globals';
import {
  BasicTracerProvider,
  InMemorySpanExporter,
  SimpleSpanProcessor,
} from '@opentelemetry/sdk-trace-base';
import type { ReceivedTask } from '../../../src/client/index.ts';
import { Inbox, until } from '../../support/inbox.ts';
import { HOUR } from '../keys/fixture.ts';
import type { SubtasksFixture } from './fixture.ts';
import { heldHandler, untilTree } from './fixture.ts';

const TRACE_ID = '0af7651916cd43dd8448eb211c80319c';

/** Tests what a sub-task gets from its parent. */
export function testInheritance(fixture: SubtasksFixture): void {
  test('descendants get the conversation, priority, deadline and trace, and know their place', async () => {
    const { requester, workers, parent, child } = await fixture.scene();
    const seen: ReceivedTask[] = [];
    await workers.work(parent, (_task, { request }) => request({ to: child }).then(() => {}));
    await workers.work(child, async (task, { request }) => {
      if (seen.push(task) === 1) await request({ to: child });
    });
    const deadline = Date.now() + HOUR;
    const headers = { traceparent: `00-${TRACE_ID}-b7ad6b7169203331-01`, tenant: 'acme' };
    await requester.request({ to: parent, id: 'root', contextId: 'c1', priority: 'high', deadline, headers });

    const inherited = {
      contextId: 'c1',
      priority: 'high',
      deadlineMs: deadline,
      headers: { traceparent: expect.stringContaining(TRACE_ID) },
    };
    const root = { mailbox: parent, id: 'root' };
    expect(seen).toMatchObject([
      { ...inherited, parent: { ...root, root, depth: 1, detached: false } },
      { ...inherited, parent: { mailbox: child, id: seen[0]!.id, root, depth: 2 } },
    ]);
    expect(seen[0]!.headers['tenant']).toBeUndefined();
  });

  test("a sub-task's own settings win, except a later deadline, and a detached one gets no deadline", async () => {
    const { requester, workers, parent, child } = await fixture.scene();
    const seen: ReceivedTask[] = [];
    const deadline = Date.now() + HOUR;
    await workers.work(child, (task) => void seen.push(task));
    await workers.work(parent, async (_task, { request }) => {
      await request({ to: child, contextId: 'own', priority: 'medium', deadline: deadline - 1 });
      await request({ to: child, ttlMs: 2 * HOUR });
      await request({ to: child, budget: 7 }, { detached: true });
    });
    await requester.request({ to: parent, contextId: 'c1', priority: 'high', deadline });
    expect(seen).toMatchObject([
      { contextId: 'own', priority: 'medium', deadlineMs: deadline - 1 },
      { deadlineMs: deadline },
      { contextId: 'c1', deadlineMs: undefined, budget: 7, parent: { detached: true } },
    ]);
  });

  test('published sub-tasks and cleanups get the fairness key and its weight, unless they have a key', async () => {
    const { requester, workers, parent, child } = await fixture.scene();
    const seen: string[] = [];
    await workers.work(
      child,
      (task) => void seen.push(`${task.type} ${task.fairnessKey} ${task.fairnessWeight}`),
    );
    await workers.work(parent, async (_task, { publish, cleanup }) => {
      await publish({ to: child, type: 'published' });
      await publish({ to: child, type: 'own', fairnessKey: 'globex' });
      await cleanup({ to: child, type: 'cleanup' }, { on: ['succeeded'] });
    });
    await requester.request({ to: parent, fairnessKey: 'acme', fairnessWeight: 3 });
    await until(() => seen.length === 3);
    expect(seen.toSorted()).toEqual(['cleanup acme 3', 'own globex undefined', 'published acme 3']);
  });

  test("the span of a request is a child of the handler's span, even without a context manager", async () => {
    const exporter = new InMemorySpanExporter();
    const provider = new BasicTracerProvider({ spanProcessors: [new SimpleSpanProcessor(exporter)] });
    const { requester, workers, parent, child } = await fixture.scene({ tracer: provider.getTracer('test') });
    await workers.work(child, () => {});
    await workers.work(parent, (_task, { request }) => request({ to: child, type: 'leaf' }).then(() => {}));
    await requester.request({ to: parent, type: 'root' });

    const spans = exporter.getFinishedSpans();
    const request = spans.find(({ name }) => name === 'request task:leaf')!;
    const handler = spans.find(({ name }) => name === 'process task:root')!;
    expect(request.parentSpanContext?.spanId).toBe(handler.spanContext().spanId);
    expect(new Set(spans.map((span) => span.spanContext().traceId)).size).toBe(1);
  });

  test('a tree stays in its namespace, and its names have no prefix', async () => {
    const { requester, workers, parent, child } = await fixture.scene({ namespace: 'acme' });
    const { handler, runs } = heldHandler();
    const seen = new Inbox<ReceivedTask>();
    await workers.work(parent, (_task, { request }) => request({ to: child }), { concurrency: 1 });
    await workers.work(child, (task, context) => {
      seen.push(task);
      return handler(task, context);
    });
    const root = { mailbox: parent, id: 'root' };
    await requester.publish({ to: parent, id: root.id });
    const run = await runs.next();
    expect((await seen.next()).parent).toMatchObject({ ...root, root });
    expect((await requester.taskTree({ mailbox: parent, id: root.id }))?.tasks).toMatchObject([
      root,
      { mailbox: child, id: run.id },
    ]);

    const outsider = await fixture.connect();
    expect(await outsider.taskTree({ mailbox: parent, id: root.id })).toBeUndefined();
    await expect(outsider.publish({ to: child, parent: root })).rejects.toMatchObject({
      code: 'precondition',
      field: 'task.parent',
    });
    await requester.cancel(root);
    await run.aborted;
    await untilTree(requester, root, 'cancelled', 'cancelled');
  });
}
