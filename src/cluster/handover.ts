import type { Clock, Timer } from '../std/clock.ts';
import { toHubError } from '../std/errors.ts';
import type { Logger } from '../std/logger.ts';
import type { HandoverRequest } from '../wire/documents/cluster-documents.ts';
import { readHandoverRequest, writeHandoverRequest } from '../wire/documents/cluster-documents.ts';
import type { Bus, BusSubscription } from './bus.ts';
import type { MetadataCache } from './metadata-cache.ts';
import type { FailureDetector } from './failure-detector.ts';

/** The interval between handover requests to a shard's owner, and between reads of the assignment, in milliseconds. */
const RETRY_MS = 250;

/** Options of a {@link Handover}. */
export interface HandoverOptions {
  readonly self: string;
  readonly bus: Bus;
  readonly clock: Clock;
  readonly logger: Logger;
  readonly documents: MetadataCache;
  readonly detector: FailureDetector;
  readonly handoverRequested: (shard: number, by: string) => void;
}

interface Acquisition {
  readonly shard: number;
  readonly granted: (revision: number) => void;
  /** Whether the store is being read. */
  reading: boolean;
  timer: Timer | undefined;
}

/**
 * Moves a shard from one live broker to another. The new owner repeats its request until the current owner has released
 * the shard, and then checks in the store that the shard is still assigned to it.
 */
export class Handover {
  private readonly options: HandoverOptions;
  private readonly acquisitions = new Set<Acquisition>();
  /** Local shards whose handover was reported to the listener, each with its next owner. */
  private readonly notified = new Map<number, string>();
  private subscription: BusSubscription | undefined;

  constructor(options: HandoverOptions) {
    this.options = options;
  }

  start(): void {
    const { bus, self } = this.options;
    this.subscription = bus.subscribe(subject(self), (bytes) => this.onRequest(bytes));
  }

  stop(): void {
    this.subscription?.stop();
    for (const acquisition of this.acquisitions) this.end(acquisition);
  }

  acquire(shard: number, granted: (revision: number) => void): { cancel(): void } {
    const acquisition: Acquisition = { shard, granted, reading: false, timer: undefined };
    this.acquisitions.add(acquisition);
    this.step(acquisition);
    return { cancel: () => this.end(acquisition) };
  }

  /** Called when the assignment has changed. */
  assignmentChanged(): void {
    const { owners } = this.options.documents.assignment;
    for (const [shard, by] of this.notified) if (owners[shard] !== by) this.notified.delete(shard);
    this.changed();
  }

  /** Called when something has changed for the shard, or for all shards. */
  changed(shard?: number): void {
    for (const acquisition of this.acquisitions) {
      if (shard === undefined || acquisition.shard === shard) this.step(acquisition);
    }
  }

  /** Called when this broker starts or stops serving the shard. */
  reset(shard: number): void {
    this.notified.delete(shard);
  }

  private step(acquisition: Acquisition): void {
    const { self, bus, documents, detector } = this.options;
    const { shard } = acquisition;
    if (acquisition.reading) return;
    this.stepLater(acquisition);
    if (documents.assignment.owners[shard] !== self) return;
    const currentOwner = this.currentOwner(shard);
    if (currentOwner !== undefined) {
      bus.publish(
        subject(currentOwner),
        writeHandoverRequest({ shard, by: self, revision: documents.revision }),
      );
    } else if (detector.hasAllClaims) {
      this.read(acquisition);
    }
  }

  private stepLater(acquisition: Acquisition): void {
    acquisition.timer?.cancel();
    acquisition.timer = this.options.clock.after(RETRY_MS, () => this.step(acquisition));
  }

  private read(acquisition: Acquisition): void {
    const { self, documents } = this.options;
    const { shard, granted } = acquisition;
    acquisition.reading = true;
    documents.refresh((error) => {
      acquisition.reading = false;
      if (!this.acquisitions.has(acquisition)) return;
      const { assignment, revision } = documents;
      const mine = !error && revision > 0 && assignment.owners[shard] === self;
      // Another broker may have taken it in the meantime.
      if (!mine || this.currentOwner(shard) !== undefined) return this.stepLater(acquisition);
      this.end(acquisition);
      granted(revision);
    });
  }

  /** The broker that serves the shard, if it is another one. */
  private currentOwner(shard: number): string | undefined {
    const broker = this.options.detector.claim(shard)?.broker;
    return broker === this.options.self ? undefined : broker;
  }

  private end(acquisition: Acquisition): void {
    acquisition.timer?.cancel();
    this.acquisitions.delete(acquisition);
  }

  private onRequest(bytes: Buffer): void {
    const { logger, documents } = this.options;
    let want: HandoverRequest;
    try {
      want = readHandoverRequest(bytes);
    } catch (error) {
      logger.debug({ error: toHubError(error).message }, 'ignored a malformed hand-over request');
      return;
    }
    if (want.revision <= documents.revision) return this.handleRequest(want);
    documents.refresh((error) => {
      if (!error) this.handleRequest(want);
    });
  }

  private handleRequest({ shard, by }: HandoverRequest): void {
    const { self, documents, detector, handoverRequested } = this.options;
    // The requester has missed the heartbeat that announced the release, so send another.
    if (!detector.serves(shard)) return detector.announce();
    if (by === self || documents.assignment.owners[shard] !== by || this.notified.get(shard) === by) return;
    this.notified.set(shard, by);
    handoverRequested(shard, by);
  }
}

function subject(broker: string): string {
  return `want.${broker}`;
}
