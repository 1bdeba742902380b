import type { DescMessage, MessageShape } from '@bufbuild/protobuf';
import { backoff } from '../../std/backoff.ts';
import { sleep } from '../../std/clock.ts';
import { toHubError } from '../../std/errors.ts';
import { isTemporary } from '../tasks/failures.ts';
import type { UnaryMethod } from '../connection/link.ts';
import type { StreamDependencies } from './stream-dependencies.ts';

const RETRY = { initialMs: 100, maxMs: 2_000 };

/** Makes an idempotent unary call. Temporary errors are retried for as long as a unary call may take. */
export async function callWithRetries<I extends DescMessage, O extends DescMessage>(
  method: UnaryMethod<I, O>,
  request: MessageShape<I>,
  { session, clock, random, callMs }: StreamDependencies,
): Promise<MessageShape<O>> {
  const deadline = clock.elapsed() + callMs;
  for (let attempt = 1; ; attempt++) {
    try {
      return await session.call(method, request, callMs);
    } catch (thrown) {
      const error = toHubError(thrown);
      const waitMs = error.retryAfterMs ?? backoff(attempt, RETRY, random.float());
      if (!isTemporary(error) || clock.elapsed() + waitMs >= deadline) throw error;
      await sleep(clock, waitMs);
    }
  }
}
