import type { Pool } from '../core/placement/pools.ts';
import { withPool } from '../core/placement/pools.ts';
import type { Residency } from '../core/placement/residency.ts';
import {
  formatTags,
  nextResidency,
  NO_RESIDENCY,
  sameResidency,
  sameTags,
} from '../core/placement/residency.ts';
import type { Clock } from '../std/clock.ts';
import type { HubError } from '../std/errors.ts';
import { toHubError } from '../std/errors.ts';
import type { Logger } from '../std/logger.ts';
import type { Member } from './cluster.ts';
import type { MetadataCache } from './metadata-cache.ts';

/** The pause after NATS has refused the tags, in milliseconds. */
const RETRY_MS = 2000;
/** How long a new pool waits for servers with its tags, in milliseconds. They may start together with the broker. */
const NEW_POOL_WAIT_MS = 20_000;
/** How often to log that a setting is not in effect, in milliseconds. */
const REMIND_MS = 60_000;

/** Has NATS accept the tags of `pool.residency`. `done` is called once, asynchronously. */
export type ClaimTags = (pool: Pool, done: (error: HubError | undefined) => void) => void;

/** Options of a {@link PoolRegistrar}. */
export interface PoolRegistrarOptions {
  readonly documents: Pick<MetadataCache, 'layout' | 'putPools'>;
  readonly clock: Clock;
  readonly logger: Logger;
  /** The pool of this broker, with the shards that it gets if it is new, and this broker's setting. */
  readonly pool: Omit<Pool, 'first'>;
  /** The live brokers, including this one. */
  readonly members: () => readonly Pick<Member, 'id' | 'pool' | 'residency'>[];
  /** Whether this broker receives heartbeats. Otherwise it would take itself for the only broker of its pool. */
  readonly isReachable: () => boolean;
  readonly claimTags: ClaimTags;
  /** Called when {@link PoolRegistrar.waitingFor} may have changed. */
  readonly progressed: () => void;
  /** Called if the pool is new, and can't be registered. */
  readonly refused: (error: HubError) => void;
}

/**
 * Keeps the entry of a broker's pool in the list of pools: adds the entry, and changes its residency to the setting of the
 * pool's brokers. Tags are written only after NATS has accepted them, because every broker needs the streams of every pool.
 */
export class PoolRegistrar {
  readonly #options: PoolRegistrarOptions;
  #isBusy = false;
  /** Why NATS has not accepted the tags, with the times of the first and the last refusal. */
  #refusal: { readonly error: HubError; readonly since: number; readonly at: number } | undefined;
  #reminder = { text: '', at: -Infinity };

  constructor(options: PoolRegistrarOptions) {
    this.#options = options;
  }

  /** What the broker must wait for before it serves; `undefined`: nothing. It does not wait for a change that is blocked. */
  get waitingFor(): string | undefined {
    const { pool } = this.#options;
    if (this.#stored) {
      const isDue = !this.#refusal && this.#next() !== undefined;
      return isDue ? `the store to record the residency of the pool ${pool.name}` : undefined;
    }
    if (this.#refusal) return `NATS: ${this.#refusal.error.message}`;
    return `the store to register the pool ${pool.name}`;
  }

  /** Makes the change that is due. Call after every change of the documents or the members, and periodically. */
  reconcile(): void {
    const { clock, pool } = this.#options;
    if (this.#isBusy) return;
    const stored = this.#stored;
    const residency = stored ? this.#next() : pool.residency;
    if (stored && !residency) this.#refusal = undefined;
    else if (!this.#refusal || clock.elapsed() - this.#refusal.at >= RETRY_MS) this.#write(residency);
  }

  /** Logs why a setting of this broker is not in effect. Call periodically. */
  remind(): void {
    const { clock, logger, pool } = this.#options;
    const text = this.#obstacle() ?? '';
    if (text === this.#reminder.text && clock.elapsed() - this.#reminder.at < REMIND_MS) return;
    this.#reminder = { text, at: clock.elapsed() };
    if (text !== '') logger[this.#refusal ? 'error' : 'warn']({ pool: pool.name }, text);
  }

  get #stored(): Pool | undefined {
    const { documents, pool } = this.#options;
    return documents.layout.pools.find(({ name }) => name === pool.name);
  }

  #next(): Residency | undefined {
    if (!this.#options.isReachable()) return undefined;
    const settings = this.#brokers().map(({ residency }) => residency ?? NO_RESIDENCY);
    return nextResidency(this.#stored?.residency ?? NO_RESIDENCY, settings);
  }

  #brokers(): ReturnType<PoolRegistrarOptions['members']> {
    const { members, pool } = this.#options;
    return members().filter((member) => member.pool === pool.name);
  }

  #write(residency: Residency | undefined): void {
    const { documents, logger, pool, claimTags, progressed, refused } = this.#options;
    const { pools } = documents.layout;
    let next: readonly Pool[];
    try {
      next = withPool(pools, pool.name, pool.shards, residency);
    } catch (error) {
      return refused(toHubError(error));
    }
    const written = (error: HubError | undefined): void => {
      this.#isBusy = false;
      if (error?.code === 'exhausted' && !this.#stored) return refused(error);
      if (error) return logger.debug({ error: error.message }, 'the list of pools was not written');
      if (residency) logger.info({ pool: pool.name, ...residency }, 'the residency of the pool has changed');
      progressed();
    };
    const claimed = (error: HubError | undefined): void => {
      if (error) return this.#tagsRefused(error);
      this.#refusal = undefined;
      if (documents.layout.pools === pools) documents.putPools(next, written);
      else this.#isBusy = false;
    };
    this.#isBusy = true;
    const { tags } = residency ?? NO_RESIDENCY;
    if (tags.length === 0 || sameTags(tags, this.#stored?.residency?.tags ?? [])) claimed(undefined);
    else
      claimTags(
        next.find(({ name }) => name === pool.name)!,
        claimed,
      );
  }

  #tagsRefused(error: HubError): void {
    const { clock, progressed, refused } = this.#options;
    const at = clock.elapsed();
    this.#isBusy = false;
    this.#refusal = { error, since: this.#refusal?.since ?? at, at };
    if (!this.#stored && at - this.#refusal.since >= NEW_POOL_WAIT_MS) refused(error);
    else progressed();
  }

  #obstacle(): string | undefined {
    const { pool } = this.#options;
    const stored = this.#stored;
    if (!stored || sameResidency(stored.residency, pool.residency)) return undefined;
    const { tags, isConfined } = stored.residency ?? NO_RESIDENCY;
    const kept = `the pool ${pool.name} keeps cluster.poolTags ${formatTags(tags)} and cluster.poolPayloads ${isConfined ? 'confined' : 'shared'}`;
    if (this.#refusal) return `${kept}: ${this.#refusal.error.message}`;
    const others = this.#brokers().filter(({ residency }) => !sameResidency(residency, pool.residency));
    if (others.length === 0) return undefined;
    return `${kept} until these brokers have the settings of this one: ${others.map(({ id }) => id).join(', ')}`;
  }
}
