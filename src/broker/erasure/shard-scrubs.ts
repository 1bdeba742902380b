import type { ScrubStatus } from '../../core/erasure/scrub.ts';
import type { Log } from '../../log/log.ts';
import type { Clock } from '../../std/clock.ts';
import type { Done } from '../../std/done.ts';
import { onValue } from '../../std/done.ts';
import type { HubError } from '../../std/errors.ts';
import type { Logger } from '../../std/logger.ts';
import { SCRUB_STATUS } from '../../wire/erasure/sweep.ts';
import type { Owner } from '../owner/owner.ts';
import { json, text } from '../rpc/method.ts';
import type { Router } from '../rpc/router.ts';
import type { ShardRpc } from '../rpc/shard-rpc.ts';
import type { MaintenanceScheduler } from '../shards/maintenance-scheduler.ts';
import { ShardScrub } from './shard-scrub.ts';

/** The pause after a step is this many times as long as the step. */
const PAUSE_FACTOR = 9;
/** A step with fewer bytes has mostly waited for a commit that others share, so its pause is shorter. */
const FULL_STEP_BYTES = 256 * 1024;
/** The longest pause, in milliseconds. A step that takes longer has waited for an unavailable store. */
const MAX_PAUSE_MS = 5000;
/** A scrub that nobody has asked about for this long is forgotten, in milliseconds. */
const FORGET_MS = 600_000;

const DAMAGED_PACK =
  'a damaged file of offloaded payloads could not be rewritten, and may still have erased data';

const SCRUB_SHARDS = { name: 'ScrubShards', request: text, response: json('scrub status', SCRUB_STATUS) };

/** The parts of the broker that {@link ShardScrubs} uses. */
export interface ScrubBroker {
  readonly router: Router;
  readonly log: Log;
  readonly logger: Logger;
  readonly maintenance: MaintenanceScheduler;
}

/** Removes the bytes of deleted data from the packs and the logs of the shards of all brokers. */
export class ShardScrubs {
  readonly #rpc: ShardRpc<string, ScrubStatus>;

  constructor(broker: ScrubBroker, clock: Clock) {
    // There are several while a former owner of shard 0 has yet to stop its scrub.
    const scrubs = new Map<string, LocalScrub>();
    this.#rpc = broker.router.defineShardRpc(SCRUB_SHARDS, true, (id, owners, done) => {
      for (const [other, { polledAt }] of scrubs)
        if (clock.elapsed() - polledAt > FORGET_MS) scrubs.delete(other);
      const scrub = scrubs.get(id) ?? new LocalScrub(broker, clock);
      scrubs.set(id, scrub);
      done(undefined, scrub.poll(owners));
    });
  }

  /**
   * Starts the scrub with this id, or reports on it. Call about once a second, because a scrub that has to wait continues
   * only at a call. The error is `unavailable` if a shard has no owner.
   */
  poll(id: string, done: Done<ScrubStatus>): void {
    this.#rpc.callAll(
      id,
      onValue(done, (statuses) =>
        done(undefined, {
          waitingFor: statuses.find(({ waitingFor }) => waitingFor !== undefined)?.waitingFor,
          warnings: [...new Set(statuses.flatMap(({ warnings = [] }) => warnings))],
        }),
      ),
    );
  }
}

/** One scrub of this broker's shards. They take their steps one after the other, so that a full log has room for the copies. */
class LocalScrub {
  /** On the monotonic clock. */
  polledAt = 0;
  readonly #broker: ScrubBroker;
  readonly #clock: Clock;
  readonly #shards = new Map<Owner, ShardScrub>();
  /** The shard whose turn it is. */
  #current: ShardScrub | undefined;
  /** The shards for which `Log.scrub` was called. */
  readonly #inLog = new Map<ShardScrub, 'running' | 'done'>();
  #logError: HubError | undefined;
  readonly #warnings = new Set<string>();

  constructor(broker: ScrubBroker, clock: Clock) {
    this.#broker = broker;
    this.#clock = clock;
  }

  poll(owners: readonly Owner[]): ScrubStatus {
    this.polledAt = this.#clock.elapsed();
    for (const [owner, shard] of this.#shards) {
      if (owner.serving) continue;
      this.#shards.delete(owner);
      this.#inLog.delete(shard);
    }
    const shards = owners.map((owner) => this.#scrubOf(owner));
    if (!this.#current?.owner.serving) this.#run([...this.#shards.values()]);
    if (shards.some(({ hasDamagedPack }) => hasDamagedPack)) this.#warnings.add(DAMAGED_PACK);
    const waitingFor =
      shards.find((shard) => shard.waitingFor !== undefined)?.waitingFor ??
      (shards.every((shard) => this.#inLog.get(shard) === 'done') ? undefined : logWait(this.#logError));
    return { waitingFor, warnings: [...this.#warnings] };
  }

  #scrubOf(owner: Owner): ShardScrub {
    const shard =
      this.#shards.get(owner) ?? new ShardScrub(owner, this.#broker.maintenance.compactorOf(owner));
    this.#shards.set(owner, shard);
    return shard;
  }

  /** Lets each shard take steps until it is done or has to wait. */
  #run(shards: readonly ShardScrub[]): void {
    const clock = this.#clock;
    const waiting = shards.filter(({ owner, waitingFor }) => owner.serving && waitingFor !== undefined);
    const shard = (this.#current = waiting[0]);
    if (!shard) return this.#scrubLog();
    const startedAt = clock.elapsed();
    shard.step((bytes) => {
      const share = Math.min(1, (bytes ?? 0) / FULL_STEP_BYTES);
      const pauseMs = Math.min((clock.elapsed() - startedAt) * PAUSE_FACTOR * share, MAX_PAUSE_MS);
      const next = (): void => {
        if (this.#current === shard) this.#run(bytes === undefined ? waiting.slice(1) : waiting);
      };
      if (pauseMs < 1) clock.soon(next);
      else clock.after(pauseMs, next);
    });
  }

  /** Begins for all shards in one tick, so that a log that they share does the work once. */
  #scrubLog(): void {
    const { log, logger } = this.#broker;
    const shards = [...this.#shards.values()].filter(({ owner }) => owner.serving);
    if (shards.some(({ waitingFor }) => waitingFor !== undefined)) return;
    for (const shard of shards.filter((one) => !this.#inLog.has(one))) {
      this.#inLog.set(shard, 'running');
      log.scrub(shard.owner.shard, shard.before, (error, warnings = []) => {
        if (error && error.message !== this.#logError?.message)
          logger.warn({ error: error.message }, "erased data can't be removed from the log; retrying");
        this.#logError = error ?? this.#logError;
        for (const warning of warnings) this.#warnings.add(warning);
        if (error) this.#inLog.delete(shard);
        else this.#inLog.set(shard, 'done');
      });
    }
  }
}

/** The message of the error may have paths, so only its code is shown. */
function logWait(error: HubError | undefined): string {
  if (!error) return 'the log to remove its truncated records';
  if (error.code === 'exhausted') return 'room on the disk to rewrite the log';
  const cause = error.code === 'corrupt' ? 'damaged' : 'unavailable';
  return `a log that is ${cause}; see the messages of the brokers`;
}
