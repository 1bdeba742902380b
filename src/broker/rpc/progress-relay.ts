import { create, toBinary } from '@bufbuild/protobuf';
import type { Cluster } from '../../cluster/cluster.ts';
import type { Clock } from '../../std/clock.ts';
import { peerReader } from '../../wire/codec/bounded-reader.ts';
import { ByteWriter } from '../../wire/codec/bytes.ts';
import { decode } from '../../wire/codec/decode.ts';
import { ProgressSchema } from '../../wire/gen/agenthub/v1/task_pb.ts';
import type { Progress } from '../owner/queues/consumer.ts';
import type { Codec } from './method.ts';
import { nothing, text } from './method.ts';
import type { BrokerRpc } from './broker-rpc.ts';
import type { Router } from './router.ts';

/** The approximate maximum size of a batch, in bytes. */
const BATCH_BYTES = 1024 * 1024;
/** How many bytes may be queued for one broker. Further progress is dropped. */
const MAX_QUEUED_BYTES = 8 * 1024 * 1024;
/** How long a broker has to accept a batch, in milliseconds. */
const TIMEOUT_MS = 1000;
/** How long a broker without listeners is skipped, in milliseconds. */
const SKIP_MS = 1000;

/**
 * Who receives a progress report:
 * - `requester`: the publisher or, if it is not connected, the requester's other sessions; and listeners
 * - `listeners`: only the listeners for the requester's tasks
 * - `all`: all listeners, because the task is unknown
 */
export type Audience = (typeof AUDIENCES)[number];
const AUDIENCES = ['requester', 'listeners', 'all'] as const;

/** A progress report that is relayed to another broker. */
export interface RelayedProgress {
  /** The session that published the task, or ''. */
  readonly origin: string;
  readonly audience: Audience;
  readonly progress: Progress;
}

/** Receives progress from other brokers. */
export interface Recipient {
  receive(relayed: RelayedProgress): void;
  /** Whether this broker has any progress listener. */
  readonly listening: boolean;
}

interface Route {
  /** The latest progress of each task. */
  readonly waiting: Map<string, Buffer>;
  bytes: number;
  inFlight: boolean;
  scheduled: boolean;
}

/**
 * Sends progress to the other brokers that have listeners or may have the publisher. Best effort: while one batch is in
 * flight to a broker, the next one collects only the latest progress of each task.
 */
export class ProgressRelay {
  private readonly cluster: Cluster;
  private readonly clock: Clock;
  private readonly rpc: BrokerRpc<readonly Buffer[], boolean>;
  private readonly announcement: BrokerRpc<string, undefined>;
  private readonly routes = new Map<string, Route>();
  private readonly skipUntil = new Map<string, number>();

  constructor(router: Router, recipient: Recipient) {
    const { cluster, clock } = router.options;
    this.cluster = cluster;
    this.clock = clock;
    this.rpc = router.defineBrokerRpc(
      { name: 'Progress', request: batch, response: flag },
      (entries, done) => {
        for (const entry of entries) recipient.receive(decodeProgress(entry));
        done(undefined, recipient.listening);
      },
    );
    this.announcement = router.defineBrokerRpc(
      { name: 'ProgressIsHeard', request: text, response: nothing },
      (broker, done) => {
        this.skipUntil.delete(broker);
        done(undefined, undefined);
      },
    );
  }

  /** Notifies the other brokers that this one has a listener again. */
  announce(): void {
    const { self } = this.cluster;
    for (const { id } of this.cluster.members()) {
      if (id !== self) this.announcement.call(id, self, TIMEOUT_MS, () => {});
    }
  }

  /**
   * Sends progress to all other brokers that may have listeners. Regardless of listeners, it also goes to `to.broker`,
   * or to all brokers if `to.everywhere`.
   */
  publish(
    relayed: RelayedProgress,
    to: { readonly everywhere: boolean; readonly broker: string | undefined },
  ): void {
    const { self } = this.cluster;
    const now = this.clock.now();
    let entry: Buffer | undefined;
    for (const { id } of this.cluster.members()) {
      const isSkipped = (this.skipUntil.get(id) ?? 0) > now;
      if (id === self || (isSkipped && !to.everywhere && id !== to.broker)) continue;
      this.add(id, relayed.progress, (entry ??= encodeProgress(relayed)));
    }
  }

  private add(broker: string, { to, taskId }: Progress, entry: Buffer): void {
    let route = this.routes.get(broker);
    if (!route)
      this.routes.set(broker, (route = { waiting: new Map(), bytes: 0, inFlight: false, scheduled: false }));
    const key = `${to ?? ''}\n${taskId ?? ''}`;
    const former = route.waiting.get(key)?.length ?? 0;
    if (route.bytes - former + entry.length > MAX_QUEUED_BYTES) return;
    route.bytes += entry.length - former;
    route.waiting.set(key, entry);
    this.schedule(broker, route);
  }

  private schedule(broker: string, route: Route): void {
    if (route.inFlight || route.scheduled) return;
    route.scheduled = true;
    this.clock.soon(() => {
      route.scheduled = false;
      this.send(broker, route);
    });
  }

  private send(broker: string, route: Route): void {
    const entries: Buffer[] = [];
    let bytes = 0;
    for (const [key, entry] of route.waiting) {
      if (entries.length > 0 && bytes + entry.length > BATCH_BYTES) break;
      route.waiting.delete(key);
      entries.push(entry);
      bytes += entry.length;
    }
    route.bytes -= bytes;
    if (entries.length === 0) return;
    route.inFlight = true;
    this.rpc.call(broker, entries, TIMEOUT_MS, (error, listening) => {
      route.inFlight = false;
      if (!error && !listening) this.skipUntil.set(broker, this.clock.now() + SKIP_MS);
      if (error && !this.cluster.isLive(broker)) {
        this.routes.delete(broker);
        this.skipUntil.delete(broker);
      } else if (route.waiting.size > 0) this.schedule(broker, route);
    });
  }
}

/** `u8 audience | origin | Progress`. The origin follows its length in 32 bits. */
function encodeProgress({ origin, audience, progress }: RelayedProgress): Buffer {
  const writer = new ByteWriter(256);
  writer.u8(AUDIENCES.indexOf(audience));
  writer.longText(origin);
  writer.bytes(toBinary(ProgressSchema, create(ProgressSchema, progress)));
  return writer.take();
}

function decodeProgress(entry: Buffer): RelayedProgress {
  const reader = peerReader('progress', entry);
  const audience = AUDIENCES[reader.u8()] ?? 'listeners';
  const origin = reader.longText();
  return { audience, origin, progress: decode(ProgressSchema, entry.subarray(reader.at)) };
}

/** Entries, each preceded by its length in 32 bits. */
const batch: Codec<readonly Buffer[]> = {
  write(entries) {
    const writer = new ByteWriter(entries.reduce((sum, { length }) => sum + 4 + length, 0));
    for (const entry of entries) {
      writer.u32(entry.length);
      writer.bytes(entry);
    }
    return writer.take();
  },
  read(bytes) {
    const reader = peerReader('progress', bytes);
    const entries: Buffer[] = [];
    while (!reader.done) {
      const length = reader.u32();
      const at = reader.skip(length);
      entries.push(bytes.subarray(at, at + length));
    }
    return entries;
  },
};
const flag: Codec<boolean> = { write: (value) => Buffer.of(value ? 1 : 0), read: ([value]) => value === 1 };
