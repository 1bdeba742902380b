import type { Clock } from '../../src/std/clock.ts';
import { toHubError } from '../../src/std/errors.ts';
import type { BrokerAnswers } from '../plan/pod-view.ts';
import type { PodAddress, BrokerClient } from './broker-client.ts';

/** A broker pod to poll. */
export interface Asked {
  readonly uid: string;
  readonly address: PodAddress;
}

/** Minimum interval between polls of a pod, however often the cluster changes. */
const RESTING_MS = 1500;

interface Known extends BrokerAnswers {
  readonly askedAt: number;
}

/** Caches each broker's capacity and drain status, and polls again when they are stale. */
export class BrokerReportCache {
  readonly #pods: BrokerClient;
  readonly #clock: Clock;
  /** By the key of the cluster, then by the uid of the pod. */
  readonly #known = new Map<string, ReadonlyMap<string, Known>>();

  constructor(pods: BrokerClient, clock: Clock) {
    this.#pods = pods;
    this.#clock = clock;
  }

  /**
   * Polls all pods of a cluster concurrently, and evicts pods that are not in the list. Never rejects: a pod that does
   * not respond keeps its last report, together with the failure.
   */
  async ask(
    cluster: string,
    pods: readonly Asked[],
    signal: AbortSignal,
  ): Promise<ReadonlyMap<string, BrokerAnswers>> {
    const before = this.#known.get(cluster);
    const answers = await Promise.all(
      pods.map(async (pod) => [pod.uid, await this.#ask(pod, before?.get(pod.uid), signal)] as const),
    );
    const known = new Map(answers);
    this.#known.set(cluster, known);
    return known;
  }

  /** Invalidates a pod's report, which is about to change. */
  expire(cluster: string, uid: string): void {
    const known = this.#known.get(cluster);
    const answer = known?.get(uid);
    if (answer !== undefined)
      this.#known.set(cluster, new Map([...known!, [uid, { ...answer, askedAt: -Infinity }]]));
  }

  /** Evicts a deleted cluster. */
  forget(cluster: string): void {
    this.#known.delete(cluster);
  }

  async #ask({ address }: Asked, before: Known | undefined, signal: AbortSignal): Promise<Known> {
    // The clock may have been set back.
    if (before !== undefined && Math.abs(this.#clock.now() - before.askedAt) < RESTING_MS) return before;
    try {
      const capacity = await this.#pods.capacity(address, signal);
      const receivedAt = this.#clock.now();
      const drain = await this.#pods.drainStatus(address, signal);
      return { capacity, receivedAt, drain, askedAt: receivedAt };
    } catch (error) {
      const { code, message } = toHubError(error);
      const deaf = code === 'unauthenticated';
      return { ...before, drain: undefined, failure: message, deaf, askedAt: this.#clock.now() };
    }
  }
}
