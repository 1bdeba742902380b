import type { IncomingMessage } from 'node:http';
import { setTimeout as sleep } from 'node:timers/promises';
import { HttpClient } from '../support/clients/http-api.ts';

/** Long enough that polling does not starve the broker. */
const INTERVAL_MS = 100;

/** Repeats a call while the broker answers `unavailable`, as it does while shards move or NATS is slow. */
export async function whenAvailable<T>(call: () => Promise<T>): Promise<T> {
  for (;;) {
    try {
      return await call();
    } catch (error) {
      // Each version of the SDK has its own HubError class.
      if ((error as { code?: unknown }).code !== 'unavailable') throw error;
    }
    await sleep(INTERVAL_MS);
  }
}

/** Repeats a request while its status is 503, which is `unavailable` in HTTP. */
export class RetryingHttpClient extends HttpClient {
  override async open(...request: Parameters<HttpClient['open']>): Promise<IncomingMessage> {
    for (;;) {
      const response = await super.open(...request);
      if (response.statusCode !== 503) return response;
      response.resume();
      await sleep(INTERVAL_MS);
    }
  }
}

/** Resolves when a condition that queries the broker holds. */
export async function poll(condition: () => Promise<boolean>): Promise<void> {
  while (!(await whenAvailable(condition))) await sleep(INTERVAL_MS);
}
