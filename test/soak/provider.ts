import { randomUUID } from 'node:crypto';
import { once } from 'node:events';
import type { ServerResponse } from 'node:http';
import type { AddressInfo } from 'node:net';
import { setTimeout as sleep } from 'node:timers/promises';
import { createMockServer } from '../support/network/mock-server.ts';

const CHUNKS = 6;
const CHUNK_INTERVAL_MS = 400;

/** What the provider has done for one run. */
export interface Account {
  /** The responses to each model call, without those that the provider has cut off. No two are equal. */
  readonly responses: Map<string, string[]>;
  /** The idempotency key and the amount of each refund. */
  readonly refunds: Set<string>;
}

/** A model and a payment service. Their accounts are the oracle of the soak test. */
export class Provider {
  private readonly accounts = new Map<string, Account>();
  private readonly server = createMockServer((request, response) => {
    const { run, call, refund } = Object.fromEntries(new URL(request.url!, this.url).searchParams);
    if (refund === undefined) return void this.stream(this.accountOf(run), call, response);
    this.accountOf(run).refunds.add(refund);
    response.end();
  });
  private readonly onRepeat: () => void;
  /** While the model is down, its running responses are cut off, and new calls get 503. */
  isDown = false;

  /** @param onRepeat called when a model call is paid again */
  constructor(onRepeat: () => void) {
    this.onRepeat = onRepeat;
  }

  get url(): string {
    return `http://127.0.0.1:${(this.server.address() as AddressInfo).port}`;
  }

  async start(): Promise<void> {
    await once(this.server.listen(0, '127.0.0.1'), 'listening');
  }

  accountOf(run: string): Account {
    if (!this.accounts.has(run)) this.accounts.set(run, { responses: new Map(), refunds: new Set() });
    return this.accounts.get(run)!;
  }

  [Symbol.dispose](): void {
    this.server.close().closeAllConnections();
  }

  private async stream({ responses }: Account, call: string, response: ServerResponse): Promise<unknown> {
    if (this.isDown) return response.writeHead(503).end('overloaded');
    const chunks = Array.from({ length: CHUNKS }, () => `${randomUUID().slice(0, 8)} `);
    const paid = responses.get(call) ?? [];
    responses.set(call, paid);
    if (paid.push(chunks.join('')) > 1) this.onRepeat();
    for (const chunk of chunks) {
      // A response must not keep the process running after the server has closed.
      await sleep(CHUNK_INTERVAL_MS, undefined, { ref: false });
      if (this.isDown) {
        paid.pop();
        return response.destroy();
      }
      response.write(chunk);
    }
    return response.end();
  }
}
