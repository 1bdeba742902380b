import { HubError } from '../../std/errors.ts';
import { MAX_NAME_BYTES } from '../../wire/native/streams/step-events.ts';
import { StepError, unrecordedErrors } from '../failures.ts';
import type { Job } from '../job.ts';
import type { RunningStep, StepOptions } from '../steps/context.ts';
import type { Scope } from '../steps/scope.ts';
import { idOf } from '../workers/subtask-ids.ts';

/** The calls of the agents with one id, in one execution of a handler or of a step's body. */
interface Calls {
  readonly usedKeys: Set<string>;
  /** The keys that approvals have named, by the input of the tool call, because a response may repeat a call id. */
  readonly reservedKeys: Map<unknown, string>;
  last?: { readonly agent: Agent; readonly turn: number };
  /** The signal of the model call that is running. */
  running?: AbortSignal | undefined;
}

/** The work of a step. The signal is aborted with the caller's, with the task, and at the timeout of the step. */
type Body = (step: RunningStep, signal: AbortSignal) => Promise<unknown>;

/** The tokens of a call are unknown before it. With any estimate, the call is subject to the budget and the throttles. */
const NOMINAL_ESTIMATE = { cost: 1 };

/** By scope, because a later run skips the calls inside a finished step. */
const callsByScope = new WeakMap<Scope, Map<string, Calls>>();

/** An agent in a handler. Identifies its model calls and its tool calls in the same way in every run. */
export class Agent {
  readonly job: Job;
  private readonly id: string;

  constructor(job: Job, id = '') {
    this.job = job;
    this.id = id;
  }

  /** Is aborted with the given signal, or with the task. */
  signalWith(signal: AbortSignal | undefined): AbortSignal {
    return signal ? AbortSignal.any([signal, this.job.signal]) : this.job.signal;
  }

  /** Runs a call of a model or a tool as a step, with the worker's defaults for `retry` and `timeoutMs`. */
  step(name: string, signal: AbortSignal | undefined, body: Body, options: StepOptions): Promise<unknown> {
    const { job } = this;
    const runTry = async (step: RunningStep): Promise<unknown> => {
      try {
        return await body(step, signal ? AbortSignal.any([signal, step.signal]) : step.signal);
      } catch (error) {
        const isRefusal = Error.isError(error) && 'isRetryable' in error && error.isRetryable === false;
        job.scope.isLastTry = isRefusal || signal?.aborted === true;
        throw error;
      }
    };
    // Replay version 1 records a final error as a permanent one, which would not reach the model.
    return job.step(name, runTry, job.isOrdered ? options : { ...options, retry: false });
  }

  /** Runs the model call of a turn as a step. @throws HubError `invalid` if an agent with this id runs concurrently. */
  async modelStep(turn: number, signal: AbortSignal, body: Body): Promise<unknown> {
    const calls = this.calls();
    const isInOrder = turn === 0 || (calls.last?.agent === this && calls.last.turn === turn - 1);
    if (!isInOrder || calls.running?.aborted === false)
      throw refusal(
        'two agents run concurrently; call durable() for each, with its own `id` in the settings',
      );
    calls.last = { agent: this, turn };
    calls.running = signal;
    calls.reservedKeys.clear();
    try {
      return await this.step(this.id === '' ? 'model' : `model:${this.id}`, signal, body, NOMINAL_ESTIMATE);
    } catch (error) {
      // The AI SDK recognizes an abort by the name of the error.
      throw error instanceof StepError && error.type === 'AbortError' ? error.cause : error;
    } finally {
      if (calls.running === signal) calls.running = undefined;
    }
  }

  /** Returns a key that no other tool call has. Some providers repeat their call ids in every turn. */
  reserveKey(toolCallId: string, input: unknown): string {
    const { usedKeys, reservedKeys } = this.calls();
    const first = this.id === '' ? toolCallId : `${this.id}:${toolCallId}`;
    let key = first;
    for (let number = 2; usedKeys.has(key); number++) key = `${first}#${number}`;
    usedKeys.add(key);
    if (Buffer.byteLength(key) > MAX_NAME_BYTES) key = idOf([key]);
    reservedKeys.set(input, key);
    return key;
  }

  /** The key of the step of a tool call. */
  takeKey(toolCallId: string, input: unknown): string {
    const { reservedKeys } = this.calls();
    const key = reservedKeys.get(input) ?? this.reserveKey(toolCallId, input);
    reservedKeys.delete(input);
    return key;
  }

  private calls(): Calls {
    const { scope } = this.job;
    const byId = callsByScope.get(scope) ?? new Map<string, Calls>();
    const calls = byId.get(this.id) ?? { usedKeys: new Set(), reservedKeys: new Map() };
    callsByScope.set(scope, byId.set(this.id, calls));
    return calls;
  }
}

/** An error that fails the task, also if it occurs inside a tool, whose errors otherwise go to the model. */
export function refusal(message: string): HubError {
  const error = new HubError('invalid', message);
  unrecordedErrors.add(error);
  return error;
}
