import { PermanentError, RetryLater } from '../../client/tasks/failures.ts';
import type { TaskContext } from '../../client/job/task-context.ts';
import { nameOfNamespace } from '../../core/namespace.ts';
import type { Metrics } from '../../obs/metrics.ts';
import { backoff } from '../../std/backoff.ts';
import type { Clock, Random } from '../../std/clock.ts';
import { retryable, toHubError } from '../../std/errors.ts';
import type { EventPage } from '../../wire/native/streams/event-page.ts';
import type { Notification, Notifier, WebhookFormats } from './format.ts';
import type { Sender, SendFailure } from './sender.ts';
import type { Slots, Waiter } from './slots.ts';
import type { Subscription } from './subscription.ts';
import type { TargetReader } from './target-reader.ts';
import { noLongerStored } from './target-reader.ts';

const MINUTE = 60_000;
const MAX_BACKOFF_MS = 60 * MINUTE;
/** How long a subscription waits for the task that is published after it. */
const PUBLISH_GRACE_MS = 5 * MINUTE;
/** How long a named subscription stays listed after its last notification. */
const LINGER_MS = 10 * MINUTE;
/** The longest pause of a follower without a slot. */
const MAX_PAUSE_MS = 5 * MINUTE;

/**
 * Handles one delivery of a subscription: reads the events of the target, and sends their notifications in order.
 *
 * Whenever it can't go on, it saves its cursor and releases the subscription with a delay. That is no attempt, so each
 * notification has all of `webhooks.maxAttempts`.
 */
export class Follower implements Waiter {
  readonly #subscription: Subscription;
  readonly #target: TargetReader;
  readonly #context: TaskContext;
  readonly #services: FollowerServices;
  readonly #eviction = new AbortController();
  readonly #signal: AbortSignal;
  readonly #cursor: Cursor;
  #saved: string;

  constructor(
    subscription: Subscription,
    target: TargetReader,
    context: TaskContext,
    services: FollowerServices,
  ) {
    this.#subscription = subscription;
    this.#target = target;
    this.#context = context;
    this.#services = services;
    this.#signal = AbortSignal.any([context.signal, this.#eviction.signal]);
    this.#cursor = context.state?.json<Cursor>() ?? {
      acceptedAtMs: subscription.target.acceptedAtMs,
      known: 0,
      handled: 0,
      sent: 0,
      failures: 0,
      activeAt: context.acceptedAtMs,
      ...(subscription.target.hadEnded ? { endedAt: context.acceptedAtMs } : {}),
    };
    this.#saved = JSON.stringify(this.#cursor);
  }

  get namespace(): string {
    return this.#subscription.target.namespace;
  }

  get activeAt(): number {
    return this.#cursor.activeAt;
  }

  evict(): void {
    this.#eviction.abort(this.#pause(1000));
  }

  /** Releases the subscription for another broker. Unlike a plain release, a delay restarts the retention time. */
  handOver(): void {
    this.#eviction.abort(new RetryLater(1));
  }

  /** Resolves with the result of the subscription's task, or rejects with how else to settle it. */
  async run(): Promise<string> {
    try {
      if (!(await this.#identifyTarget())) return 'the task was not published with this webhook';
      if (this.#cursor.endedAt === undefined) await this.#follow();
      const lingerMs = (this.#cursor.endedAt ?? 0) + LINGER_MS - this.#services.clock.now();
      if (this.#subscription.webhook.name !== undefined && lingerMs > 0) throw new RetryLater(lingerMs);
      return 'nothing is left to send';
    } catch (error) {
      this.#context.signal.throwIfAborted();
      await this.#save();
      if (retryable(error)) throw this.#pause(100);
      throw toHubError(error).code === 'not_found' ? noLongerStored() : error;
    }
  }

  /** Waits for the task that is published after its subscription. Resolves with false if it never was. */
  async #identifyTarget(): Promise<boolean> {
    const cursor = this.#cursor;
    cursor.acceptedAtMs ??= await this.#target.identify(
      this.#services.clock.now() - this.#context.acceptedAtMs > PUBLISH_GRACE_MS,
    );
    return cursor.acceptedAtMs !== undefined;
  }

  async #follow(): Promise<void> {
    const cursor = this.#cursor;
    if (cursor.handled > 0) await this.#waitForNewEvents();
    let notifier: Notifier | undefined;
    for await (const page of this.#pages(0)) {
      notifier ??= await this.#createNotifier(page);
      for (const [index, event] of page.events.entries()) {
        const number = page.firstNumber + index;
        const notifications = notifier(event, number);
        // The end has a lower number than before if the events are no longer stored.
        if (event.event.case === 'end') {
          await this.#sendAll(notifications, 'end');
          this.#target.delivered(event.event.value);
        } else if (number > cursor.handled) await this.#sendAll(notifications, number);
      }
    }
    cursor.endedAt = this.#services.clock.now();
  }

  /** A notifier needs all events, which are not worth reading while there is no new one. */
  async #waitForNewEvents(): Promise<void> {
    const pages = this.#pages(this.#cursor.handled);
    try {
      await pages.next();
    } catch (error) {
      // The outcome may still be known.
      if (toHubError(error).code !== 'not_found') throw error;
    } finally {
      await pages.return();
    }
  }

  /** The pages with events after this number, up to the end. */
  async *#pages(after: number): AsyncGenerator<EventPage, void> {
    const cursor = this.#cursor;
    let waiting: Disposable | undefined;
    try {
      for await (const page of this.#target.events(after, this.#signal)) {
        waiting?.[Symbol.dispose]();
        const last = page.firstNumber + page.count - 1;
        if (last > cursor.known) Object.assign(cursor, { known: last, activeAt: this.#services.clock.now() });
        if (page.count > 0) yield page;
        if (page.isLast) return;
        if (page.count > 0 && last < cursor.known) continue;
        waiting = this.#services.slots.wait(this);
      }
    } finally {
      waiting?.[Symbol.dispose]();
    }
    this.#signal.throwIfAborted();
  }

  async #createNotifier(firstPage: EventPage): Promise<Notifier> {
    const { webhook, target } = this.#subscription;
    const format = await this.#services.formats[webhook.format]();
    const task = await this.#target.confirm(this.#cursor.acceptedAtMs!, firstPage);
    return format({ task, namespace: nameOfNamespace(target.namespace), knownEvents: target.knownEvents });
  }

  /** Sends the notifications of one event, except for those that an earlier delivery has sent. */
  async #sendAll(notifications: readonly Notification[], event: number | 'end'): Promise<void> {
    const cursor = this.#cursor;
    if (cursor.event !== event) Object.assign(cursor, { event, sent: 0 });
    while (cursor.sent < notifications.length) {
      await this.#send(notifications[cursor.sent]!, `msg_${this.#subscription.id}_${event}_${cursor.sent}`);
      cursor.sent++;
      // The settlement records the last notification.
      if (event !== 'end' || cursor.sent < notifications.length) await this.#save();
    }
    if (event !== 'end') cursor.handled = event;
  }

  async #send({ contentType, body }: Notification, id: string): Promise<void> {
    const { slots, sender, metrics, clock } = this.#services;
    const { url, headers } = this.#subscription.webhook;
    const { origin } = new URL(url);
    using _turn = await slots.turn(origin, this, this.#signal);
    const message = {
      id,
      namespace: this.namespace,
      url,
      headers: { ...headers, 'content-type': contentType },
      body: Buffer.from(body()),
    };
    const outcome = await sender.send(message, this.#signal);
    metrics.webhookRequests.of(outcome.result).add();
    if (outcome.result !== 'delivered') throw this.#failure(origin, outcome);
    Object.assign(this.#cursor, { failures: 0, activeAt: clock.now() });
  }

  #failure(origin: string, { result, reason, retryAfterMs = 0 }: SendFailure): Error {
    const { maxAttempts, backoffMs: initialMs, random } = this.#services;
    const failures = ++this.#cursor.failures;
    if (failures < maxAttempts && result !== 'gone') {
      const ms = backoff(failures, { initialMs, maxMs: MAX_BACKOFF_MS }, random.float());
      return new RetryLater(Math.max(ms, Math.min(retryAfterMs, MAX_BACKOFF_MS)), reason);
    }
    // A replayed dead letter keeps the cursor, and gets all attempts again.
    this.#cursor.failures = 0;
    return new PermanentError(`attempt ${failures} to notify ${origin} failed: ${reason}`);
  }

  /** A pause that grows with the time since the last progress, so that a backlog is polled ever less often. */
  #pause(minMs: number): RetryLater {
    const { clock, random } = this.#services;
    const ms = Math.min(MAX_PAUSE_MS, (clock.now() - this.activeAt) / 4);
    return new RetryLater(Math.max(minMs, ms * (1 - random.float() / 2)));
  }

  async #save(): Promise<void> {
    const text = JSON.stringify(this.#cursor);
    if (text !== this.#saved) await this.#context.save(this.#cursor);
    this.#saved = text;
  }
}

/** What the followers of a broker share. */
export interface FollowerServices {
  readonly formats: WebhookFormats;
  readonly sender: Sender;
  readonly slots: Slots;
  readonly maxAttempts: number;
  readonly backoffMs: number;
  readonly metrics: Metrics;
  readonly clock: Clock;
  readonly random: Random;
}

/** The saved state of a subscription. Times are Unix milliseconds. */
interface Cursor {
  /** When the target was accepted, once it has been found. */
  acceptedAtMs: number | undefined;
  /** The number of the latest event that was read. */
  known: number;
  /** The number of the latest event whose notifications were all sent. */
  handled: number;
  /** The event whose notifications are being sent, and how many of them were sent. */
  event?: number | 'end';
  sent: number;
  /** Failed attempts to send the next notification. */
  failures: number;
  /** When an event was last new, or a notification was last sent. */
  activeAt: number;
  /** When the last notification was sent. */
  endedAt?: number;
}
