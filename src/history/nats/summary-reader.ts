import type { ConsumerConfig, JetStreamManager, Msg, NatsConnection, StreamInfo } from 'nats';
import { createInbox } from 'nats';
import { inboxOf } from '../../nats/connection.ts';
import { API, apiCode, fromNatsError } from '../../nats/errors.ts';
import { handleControl, pushConsumer, pushMetadataOf, SILENCE_MS } from '../../nats/push-consumer.ts';
import type { Clock } from '../../std/clock.ts';
import { sleep } from '../../std/clock.ts';
import { HubError } from '../../std/errors.ts';
import { ENVELOPE_HEADER, PACE_MS, readEnvelope } from '../indexer/envelope.ts';
import { readMark } from '../indexer/erasure-mark.ts';
import type { SummaryMessage } from '../indexer/gap-tracker.ts';
import type { StreamEnd, SummarySource } from '../indexer/indexer.ts';
import { GROUP_BYTES } from '../indexer/indexer.ts';
import { Progress } from '../indexer/progress.ts';
import { historyNames } from './names.ts';
import { isReplacement, Replacements } from './replacements.ts';

/** The timeout of each request to JetStream, in milliseconds. */
const REQUEST_MS = 2000;
/** For how many milliseconds after the newest message a broker may hold summaries back, with a margin for late timers. */
const HELD_MS = PACE_MS + 10;

/** Reads the stream of summaries with a push consumer. Flow control stops the server while the caller is busy. */
export class SummaryReader implements SummarySource {
  private readonly nats: NatsConnection;
  private readonly prefix: string;
  private readonly stream: string;
  private readonly clock: Clock;

  constructor(nats: NatsConnection, prefix: string, clock: Clock) {
    this.nats = nats;
    this.prefix = prefix;
    this.stream = historyNames(prefix).summariesStream;
    this.clock = clock;
  }

  async end(): Promise<StreamEnd> {
    const info = (): Promise<StreamInfo> => this.request((jsm) => jsm.streams.info(this.stream));
    const first = await info();
    const restMs = Math.min(HELD_MS, Date.parse(first.state.last_ts) + HELD_MS - Date.parse(first.ts!));
    if (restMs > 0) await sleep(this.clock, restMs);
    const { state, config } = restMs > 0 ? await info() : first;
    return { sequence: state.messages === 0 ? 0 : state.last_seq, mark: readMark(config.metadata) };
  }

  async *read(
    sinceMs: number,
    after: number,
    signal: AbortSignal,
  ): AsyncGenerator<readonly SummaryMessage[]> {
    const access = { nats: this.nats, jsm: await this.request((jsm) => Promise.resolve(jsm)) };
    const replacements = new Replacements(this.prefix, this.clock);
    for await (const stored of this.readStored(sinceMs, signal)) {
      const group: SummaryMessage[] = [];
      let restoredBytes = 0;
      for (const message of stored) {
        const restored =
          message.sequence > after + 1 ? replacements.between(access, after, message.sequence) : [];
        for await (const replaced of restored) {
          group.push({ ...replaced, isRestored: true });
          restoredBytes += replaced.batch.length;
          if (restoredBytes < GROUP_BYTES) continue;
          yield group.splice(0);
          restoredBytes = 0;
        }
        group.push(message);
        after = message.sequence;
      }
      yield group;
    }
  }

  /** Like {@link read}, but without the messages that erasures have replaced. */
  private async *readStored(sinceMs: number, signal: AbortSignal): AsyncGenerator<readonly SummaryMessage[]> {
    const { nats, stream } = this;
    const received: Msg[] = [];
    const arrival = new Progress(this.clock);
    const inbox = createInbox(inboxOf(this.prefix));
    using cleanup = new DisposableStack();
    const subscription = nats.subscribe(inbox, {
      callback: (error, message) => {
        if (error === null) received.push(message);
        arrival.notify();
      },
    });
    cleanup.defer(() => subscription.unsubscribe());
    const onAbort = (): void => arrival.notify();
    signal.addEventListener('abort', onAbort);
    cleanup.defer(() => signal.removeEventListener('abort', onAbort));
    // NATS removes the consumer by itself, some time after its subscription has ended.
    await this.request((jsm) =>
      jsm.consumers.add(stream, {
        ...pushConsumer(inbox),
        deliver_policy: 'by_start_time' as ConsumerConfig['deliver_policy'],
        opt_start_time: new Date(sinceMs).toISOString(),
      }),
    );
    const count = { delivered: 0 };
    while (!signal.aborted) {
      yield this.takeGroup(received, count);
      if (!(await arrival.until(() => received.length > 0 || signal.aborted, SILENCE_MS)))
        throw this.interrupted('NATS sends no heartbeats');
    }
  }

  /** Removes the next messages from `received`, and answers the control messages among them. */
  private takeGroup(received: Msg[], count: { delivered: number }): SummaryMessage[] {
    const group: SummaryMessage[] = [];
    let taken = 0;
    for (let bytes = 0; taken < received.length && bytes < GROUP_BYTES; taken++) {
      const message = received[taken]!;
      const metadata = pushMetadataOf(message);
      if (metadata !== undefined) count.delivered++;
      const sent = metadata?.delivered ?? handleControl(this.nats, message) ?? count.delivered;
      if (sent !== count.delivered) throw this.interrupted('messages were lost in transit');
      if (metadata === undefined) continue;
      bytes += message.data.length;
      group.push({
        sequence: metadata.sequence,
        storedAtMs: Number(BigInt(metadata.storedAt) / 1_000_000n),
        envelope: readEnvelope(message.headers?.get(ENVELOPE_HEADER) ?? ''),
        isReplacement: isReplacement(message.headers),
        batch: message.data,
      });
    }
    received.splice(0, taken);
    return group;
  }

  private async request<T>(send: (jsm: JetStreamManager) => Promise<T>): Promise<T> {
    try {
      return await send(await this.nats.jetstreamManager({ checkAPI: false, timeout: REQUEST_MS }));
    } catch (error) {
      if (apiCode(error) !== API.noStream) throw fromNatsError(error, `reading the stream ${this.stream}`);
      throw new HubError(
        'unavailable',
        `the stream ${this.stream} does not exist; a broker with history.enabled and the same nats.streamPrefix creates it`,
      );
    }
  }

  private interrupted(reason: string): HubError {
    return new HubError('unavailable', `reading the stream ${this.stream}: ${reason}`);
  }
}
