import type { TaskClient } from '../../api/client.ts';
import type { Result } from '../../wire/gen/agenthub/v1/task_pb.ts';
import type { EventPage } from '../../wire/native/streams/event-page.ts';
import { isInlineSuccess } from '../../wire/native/tasks/task-answer.ts';
import type { Bindings } from './context.ts';
import { boolean } from './parameters.ts';

/** The parameter of a reader that is not the task's client. */
export const peek = boolean
  .optional()
  .describe("Only look: the result stays unread, so the broker keeps it for the task's client.");

/** Releases the result when the response has been sent in full. */
export function releaseAfter({ request, response }: Bindings, client: TaskClient, result: Result): void {
  if (request.method !== 'HEAD')
    response.once('finish', () => client.releaseResult({ mailbox: result.to, id: result.taskId }));
}

/** Like {@link releaseAfter}, for a response that has only a reference to a large result. */
export function releaseInlineAfter(bindings: Bindings, client: TaskClient, result: Result | undefined): void {
  if (isInlineSuccess(result)) releaseAfter(bindings, client, result);
}

/** Passes the pages of a task on, and releases the result in the last one like {@link releaseInlineAfter}. */
export async function* releasing(
  bindings: Bindings,
  client: TaskClient,
  pages: AsyncIterable<EventPage>,
): AsyncGenerator<EventPage> {
  for await (const page of pages) {
    const last = page.isLast ? page.events.at(-1)?.event : undefined;
    if (last?.case === 'end') releaseInlineAfter(bindings, client, last.value.result);
    yield page;
  }
}
