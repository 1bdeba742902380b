import type { JetStreamManager } from 'nats';
import { fromNatsError } from '../../nats/errors.ts';
import type { Fill } from '../log.ts';

/** How long to wait before asking an account without a limit again, in milliseconds. */
const UNLIMITED_MS = 30_000;

/**
 * Tracks how full the account is that the streams belong to.
 *
 * All streams of an account share its limit. NATS tells the storage limits of its servers only to the system account,
 * so only the limit of the account is known here.
 */
export class AccountStore {
  private readonly jsm: JetStreamManager;
  private readonly storage: 'file' | 'memory';
  private readonly replicas: number;
  private limit = Infinity;
  private stored = 0;
  /** Bytes that were ever appended here. */
  private appended = 0;
  private askedAt = -Infinity;

  constructor(jsm: JetStreamManager, storage: 'file' | 'memory', replicas: number) {
    this.jsm = jsm;
    this.storage = storage;
    this.replicas = replicas;
  }

  /**
   * In bytes of one copy of each record, although NATS counts all copies. This is an estimate, as others may have
   * appended since the last request. `undefined` if the account has no limit, or it is unknown.
   */
  get fill(): Fill | undefined {
    const { limit, stored, replicas } = this;
    return limit === Infinity ? undefined : { taken: stored / replicas, limit: limit / replicas };
  }

  /** Notes that a record of that many bytes was stored. */
  add(bytes: number): void {
    this.appended += bytes * this.replicas;
    this.stored += bytes * this.replicas;
  }

  /** Whether the user is not allowed to ask for the account. */
  get isForbidden(): boolean {
    return this.askedAt === Infinity;
  }

  /** Asks NATS, if it is time to. For a user who is not allowed to ask, there is no known limit. */
  async refresh(now: number): Promise<void> {
    if (this.isForbidden || (this.limit === Infinity && Math.abs(now - this.askedAt) < UNLIMITED_MS)) return;
    this.askedAt = now;
    const { appended } = this;
    try {
      const { tiers, ...account } = await this.jsm.getAccountInfo();
      const tier = tiers?.[`R${this.replicas}` as keyof typeof tiers];
      const { limits, storage, memory } = tier ?? account;
      const most = this.storage === 'file' ? limits.max_storage : limits.max_memory;
      // An account may have a limit for each number of replicas, which counts one copy only.
      this.limit = most > 0 ? most * (tier ? this.replicas : 1) : Infinity;
      this.stored = (this.storage === 'file' ? storage : memory) + this.appended - appended;
    } catch (error) {
      // Keep the last known figures, and ask again soon.
      if (fromNatsError(error, 'asking for the account').code === 'permission') this.askedAt = Infinity;
    }
  }
}
