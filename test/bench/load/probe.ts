import type { Hub } from '../../../src/client/index.ts';
import { connect } from '../../../src/client/index.ts';
import { quantile } from '../figures.ts';
import type { Latencies } from './open.ts';

/** The time between two requests, in milliseconds. */
export const PROBE_EVERY_MS = 2;
/** The size of a request, and of its result. */
export const PROBE_BYTES = 150;

/** A capability, which gets no copies of broadcasts. */
const MAILBOX = 'type:probe';
const PAYLOAD = Buffer.alloc(PROBE_BYTES, 'x');
const WARM_UP_IN_FLIGHT = 4;

/** Milliseconds from the call of `request` until the handler starts, and until the result arrives. */
export interface Probed {
  readonly routing: Latencies;
  readonly endToEnd: Latencies;
}

interface Sample {
  readonly sentAt: number;
  readonly routingMs: number;
  readonly endToEndMs: number;
}

/** Measures the latency of requests through the SDK. */
export class Probe {
  private requester!: Hub;
  private readonly startedAt = new Map<string, number>();
  private samples: Promise<Sample>[] = [];
  private timer: NodeJS.Timeout | undefined;

  /** Connects a requester and a worker, and warms them and the broker up with that many requests. */
  async open({ port, warmUp }: { readonly port: number; readonly warmUp: number }): Promise<void> {
    const options = { address: `127.0.0.1:${port}`, env: {} };
    const worker = await connect(options);
    const answer = ({ id }: { readonly id: string }): Buffer => {
      this.startedAt.set(id, performance.now());
      return PAYLOAD;
    };
    await worker.work(MAILBOX, answer, { concurrency: 256 });
    this.requester = await connect(options);
    for (let sent = 0; sent < warmUp; sent += WARM_UP_IN_FLIGHT)
      await Promise.all(Array.from({ length: WARM_UP_IN_FLIGHT }, () => this.request()));
  }

  /** Starts to send requests at a fixed interval, also while earlier ones wait. */
  start(): void {
    this.samples = [];
    this.timer = setInterval(() => this.samples.push(this.request()), PROBE_EVERY_MS);
  }

  /** Stops, and returns the latencies of the requests that were sent in the last `lastMs` milliseconds. */
  async stop(lastMs: number): Promise<Probed> {
    clearInterval(this.timer);
    const from = performance.now() - lastMs;
    return probedOf((await Promise.all(this.samples)).filter(({ sentAt }) => sentAt >= from));
  }

  /** Sends each request when the last one has its result, for that many milliseconds. */
  async oneAtATime(ms: number): Promise<Probed> {
    const samples: Sample[] = [];
    for (const until = performance.now() + ms; performance.now() < until;) samples.push(await this.request());
    return probedOf(samples);
  }

  private async request(): Promise<Sample> {
    const sentAt = performance.now();
    const { taskId } = await this.requester.request({ to: MAILBOX, payload: PAYLOAD });
    const endToEndMs = performance.now() - sentAt;
    const routingMs = this.startedAt.get(taskId)! - sentAt;
    this.startedAt.delete(taskId);
    return { sentAt, routingMs, endToEndMs };
  }
}

function probedOf(samples: readonly Sample[]): Probed {
  return {
    routing: latenciesOf(samples.map(({ routingMs }) => routingMs)),
    endToEnd: latenciesOf(samples.map(({ endToEndMs }) => endToEndMs)),
  };
}

function latenciesOf(values: readonly number[]): Latencies {
  return { p50: quantile(values, 0.5), p99: quantile(values, 0.99) };
}
