import type { Client } from '@grpc/grpc-js';
import { status } from '@grpc/grpc-js';
import type { Timer } from '../../std/clock.ts';

const HEALTH_CHECK = '/grpc.health.v1.Health/Check';
const NO_RESPONSE: readonly unknown[] = [status.UNAVAILABLE, status.DEADLINE_EXCEEDED];

/**
 * Finds out whether a server responds before `deadline`, in Unix milliseconds, and then closes the client. A refusal is a
 * response too, because a proxy may have no route for health checks.
 */
export function checkHealth(client: Client, deadline: number, done: (hasResponded: boolean) => void): Timer {
  const unchanged = (bytes: Buffer): Buffer => bytes;
  let isCancelled = false;
  const call = client.makeUnaryRequest(
    HEALTH_CHECK,
    unchanged,
    unchanged,
    Buffer.alloc(0),
    { deadline },
    (error) => {
      client.close();
      if (!isCancelled) done(!NO_RESPONSE.includes(error?.code));
    },
  );
  return {
    cancel() {
      isCancelled = true;
      call.cancel();
    },
  };
}
