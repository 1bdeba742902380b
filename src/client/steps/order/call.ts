import type { Input as WireInput } from '../../../wire/gen/agenthub/v1/task_pb.ts';
import type { CallName, Method, Role } from '../call-name.ts';
import { kindOf } from '../call-name.ts';
import type { Entry } from '../journal/hand-overs.ts';
import { noteSenders } from '../senders.ts';

/** How a call has ended. Later runs get an equal outcome, unless it is `unrecorded`. */
export type Outcome =
  | { readonly kind: 'value'; readonly value: unknown }
  | { readonly kind: 'failure' | 'unrecorded'; readonly error: unknown }
  | {
      readonly kind: 'cancelled';
      readonly error: unknown;
      readonly afterMs: number;
      readonly timedOut: boolean;
    };

/** Reports that it is awaited. `await` calls `then` only for a subclass. */
class ObservedPromise<T> extends Promise<T> {
  onAwait: (() => void) | undefined;

  static override get [Symbol.species](): PromiseConstructor {
    return Promise;
  }

  override then<A = T, B = never>(
    fulfilled?: ((value: T) => A | PromiseLike<A>) | null,
    rejected?: ((error: unknown) => B | PromiseLike<B>) | null,
  ): Promise<A | B> {
    this.onAwait?.();
    return super.then(fulfilled, rejected);
  }
}

/** A step, a wait or a sub-task, from the handler's call until the handler has its outcome. */
export class Call implements CallName {
  readonly id: string;
  readonly method: Method;
  readonly kind: ReturnType<typeof kindOf>;
  readonly name: string;
  readonly key: string;
  readonly questionId: string | undefined;
  readonly content: CallName['content'];
  readonly role: Role | undefined;
  readonly signal: AbortSignal | undefined;
  /** The number of earlier calls in its scope, and of earlier sleeps without a key. */
  index = 0;
  sleepsBefore = 0;
  /** Calls have the same batch if the event loop has not run between them. */
  batch = 0;
  /** The event number of its outcome, if the journal had the outcome at the call. */
  recordedAt: number | undefined;
  /** See `Journal.isInCallOrder`. */
  isInCallOrder = false;
  entry: Entry | undefined;
  /** Whether it has overlapped another call of its scope, in this run or according to its record. */
  isConcurrent = false;
  /** When it has opened its wait, in Unix milliseconds. Undefined if an earlier run has opened the wait. */
  openedAtMs: number | undefined;
  /** Whether a callback of a request has made it. Later runs may not call that callback, so the call has no position. */
  isAside = false;
  /** Whether an earlier delivery has made it. */
  isKnown = false;
  /** Whether it is new, and its scope has not repeated the recorded calls. */
  isUnexpected = false;
  /** Whether its signal was aborted while the recorded calls were still due. */
  wasNeverAdmitted = false;
  outcome: Outcome | undefined;
  /** Of a step: what runs at the moment. A step is blocked if it only waits. */
  body: { readonly isBlocked: boolean } | undefined;
  /** The id of the wait or the sub-task whose end it needs from the broker. */
  awaitedId: string | undefined;
  /** Of a wait: the inputs whose values it returns. */
  inputs: WireInput[] | undefined;
  /** Gives up its wait at the broker. */
  withdraw: (() => void) | undefined;
  /** Called when it is no longer pending. */
  onEnd: (() => void) | undefined;
  private readonly resolvers: PromiseWithResolvers<unknown>;

  constructor({ id, method, name, key, questionId, content, role, signal }: CallName) {
    this.id = id;
    this.method = method;
    this.kind = kindOf(method);
    this.name = name;
    this.key = key;
    this.questionId = questionId;
    this.content = content;
    this.role = role;
    this.signal = signal;
    this.resolvers = this.kind === 'wait' ? ObservedPromise.withResolvers() : Promise.withResolvers();
  }

  /** What the handler awaits. */
  get promise(): Promise<unknown> {
    return this.resolvers.promise;
  }

  /** Calls the listener whenever the handler awaits this wait. */
  observe(onAwait: () => void): void {
    if (this.promise instanceof ObservedPromise) this.promise.onAwait = onAwait;
  }

  resolve(value: unknown): void {
    if (this.inputs) noteSenders(this.promise, this.inputs);
    this.resolvers.resolve(value);
  }

  reject(error: unknown): void {
    this.resolvers.reject(error);
  }
}
