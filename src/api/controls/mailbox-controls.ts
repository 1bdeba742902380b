import { requireFeature } from '../../broker/base/feature-gate.ts';
import type { Broker } from '../../broker/broker.ts';
import { callAll } from '../../broker/rpc/call-all.ts';
import { nothing, text } from '../../broker/rpc/method.ts';
import type { BrokerRpc } from '../../broker/rpc/broker-rpc.ts';
import type { Clock } from '../../std/clock.ts';
import { sleep } from '../../std/clock.ts';
import { whenSettled } from '../../std/done.ts';
import { HubError } from '../../std/errors.ts';
import type { Controls, StoredThrottle } from '../../wire/documents/controls-document.ts';
import { KEY_LIMIT_LEVEL } from '../../wire/feature-level.ts';
import { withLimits, withPause } from './changes.ts';
import { checkGlob, checkNewGlob, checkPausable, isLimitPerKey, normalizeLimits } from './checks.ts';
import type { ControlStore } from './control-store.ts';

type ControlsBroker = Pick<Broker, 'router' | 'cluster'>;

/** How long unconfirmed changes are announced again, in milliseconds. It lets the cluster notice a dead broker. */
const CONFIRM_MS = 5000;
const RETRY_MS = 200;

/**
 * Pauses and throttles mailboxes at run time. Names are unqualified. A change resolves when it is stored and every live
 * broker has applied it, and rejects with `unavailable` if one does not confirm that.
 */
export class MailboxControls {
  readonly #broker: ControlsBroker;
  readonly #store: ControlStore;
  readonly #clock: Clock;
  /** Makes a broker apply the given revision, or a later one. */
  readonly #catchUp: BrokerRpc<string, undefined>;

  constructor(broker: ControlsBroker, store: ControlStore, clock: Clock) {
    this.#broker = broker;
    this.#store = store;
    this.#clock = clock;
    this.#catchUp = broker.router.defineBrokerRpc(
      { name: 'ApplyControls', request: text, response: nothing },
      (revision, done) => whenSettled(this.#reach(Number(revision)), done),
    );
  }

  /** Pauses or resumes a mailbox, and returns whether that changed anything. */
  setPaused(namespace: string, mailbox: string, isPaused: boolean): Promise<boolean> {
    checkPausable(mailbox);
    return this.#change((controls) => withPause(controls, namespace, mailbox, isPaused));
  }

  /** Replaces the throttle of a glob, and returns it in normalized form. */
  async setThrottle(
    namespace: string,
    mailboxes: string,
    written: readonly string[],
  ): Promise<StoredThrottle> {
    checkNewGlob(mailboxes);
    const limits = this.#accepted(written);
    await this.#change((controls) => withLimits(controls, namespace, mailboxes, limits));
    return { mailboxes, limits };
  }

  /** Removes the throttle of a glob, and returns whether there was one. */
  removeThrottle(namespace: string, mailboxes: string): Promise<boolean> {
    checkGlob(mailboxes);
    return this.#change((controls) => withLimits(controls, namespace, mailboxes, []));
  }

  /** The throttles of a namespace, sorted by glob. */
  throttles(namespace: string): readonly StoredThrottle[] {
    return this.#store.current.get(namespace)?.throttles ?? [];
  }

  /** The pauses and throttles of all namespaces, from the store. */
  async all(): Promise<Controls> {
    await this.#store.refresh();
    return this.#store.current;
  }

  /** Sets all these pauses and throttles in one change, and keeps any others. */
  async restore(restored: Controls): Promise<void> {
    await this.#change((before) => {
      let controls = before;
      for (const [namespace, { paused, throttles }] of restored) {
        for (const mailbox of paused) {
          checkPausable(mailbox);
          controls = withPause(controls, namespace, mailbox, true);
        }
        for (const { mailboxes, limits } of throttles) {
          checkGlob(mailboxes);
          controls = withLimits(controls, namespace, mailboxes, this.#accepted(limits));
        }
      }
      return controls;
    });
  }

  /** A broker of the previous release would ignore a limit per key. */
  #accepted(written: readonly string[]): string[] {
    const limits = normalizeLimits(written);
    if (limits.some(isLimitPerKey)) requireFeature(this.#broker.cluster.level, KEY_LIMIT_LEVEL, 'limits');
    return limits;
  }

  async #change(change: (controls: Controls) => Controls): Promise<boolean> {
    const { changed, revision } = await this.#store.update(change);
    // Also if nothing has changed, because the call may repeat one that was not confirmed.
    await this.#confirm(revision);
    return changed;
  }

  async #confirm(revision: number): Promise<void> {
    const deadline = this.#clock.elapsed() + CONFIRM_MS;
    for (;;) {
      const responses = await callAll(this.#catchUp, String(revision));
      const failed = responses.find(({ broker, error }) => error && this.#broker.cluster.isLive(broker));
      if (!failed) return;
      if (this.#clock.elapsed() >= deadline) {
        const message = `the change is stored, but the broker ${failed.broker} has not confirmed it; try again`;
        throw new HubError('unavailable', message, { retryAfterMs: 1000, cause: failed.error });
      }
      await sleep(this.#clock, RETRY_MS);
    }
  }

  async #reach(revision: number): Promise<undefined> {
    if (this.#store.revision < revision) await this.#store.refresh();
    if (this.#store.revision < revision)
      throw new HubError('unavailable', 'the store returned a stale revision');
  }
}
