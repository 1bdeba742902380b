/** `context.step`. */
import { sleep } from '../../std/clock.ts';
import { HubError } from '../../std/errors.ts';
import { WaitKind } from '../../wire/gen/agenthub/v1/stream_pb.ts';
import {
  checkHandler,
  checkOptionNames,
  count,
  optionNames,
  requiredName,
  shortName,
} from '../base/checks.ts';
import { checkSchema } from '../values/schema.ts';
import type { Emitter } from '../async/generator-handler.ts';
import { runHandler } from '../async/generator-handler.ts';
import type { StepBody, StepOptions } from './context.ts';
import { OWN_OUTPUT } from './context.ts';
import { stepErrorOf } from './errors.ts';
import type { RecordedStep } from './journal.ts';
import type { Outcome } from './order/call.ts';
import { ROLE } from './outages.ts';
import { defaultTriesOf, retryPolicyOf, timeoutOf } from './retry-policy.ts';
import type { CallSite, Run } from './run.ts';
import type { Scope } from './scope.ts';
import { retryIdOf } from './step-ids.ts';
import type { GivenStep, TryOutcome } from './step-try.ts';
import { StepTry } from './step-try.ts';
import { MAX_LOCAL_DELAY_MS } from './time-limits.ts';
import { decodeResult } from './values.ts';
import { never } from '../async/never.ts';

/** Deeper ids would exceed the broker's limit. */
const MAX_DEPTH = 16;
const OPTION_NAMES = optionNames<StepOptions>({
  key: true,
  cost: true,
  result: true,
  retry: true,
  timeoutMs: true,
});
const BLOCKED = { isBlocked: true };

/** See `TaskContext.step`. `emitter` gets the items of a body that returns a stream. */
export function step(
  run: Run,
  emitter: Emitter,
  name: string,
  body: StepBody,
  options: StepOptions,
): Promise<unknown> {
  const validate = (outer: Scope): GivenStep => {
    requiredName(name, 'name');
    checkHandler(body, 'body');
    checkOptionNames(options, OPTION_NAMES);
    checkSchema(options.result, 'result');
    const key = shortName(options.key ?? '', 'key');
    if (outer.depth === MAX_DEPTH)
      throw new HubError('invalid', `steps can be nested at most ${MAX_DEPTH} levels deep`);
    const isOwn = options[ROLE] === undefined;
    return {
      estimate: count(options.cost, 'cost'),
      retry: retryPolicyOf(
        options.retry ?? run.deps.steps?.retry ?? (isOwn && defaultTriesOf(run.host.task)),
      ),
      timeoutMs: timeoutOf(options.timeoutMs ?? run.deps.steps?.timeoutMs),
      role: options[ROLE],
      hasOwnOutput: options[OWN_OUTPUT] === true,
      hasOwnRetry: Boolean(options.retry),
      id: outer.ids.step(name, key),
      method: 'step',
      name,
      key,
      outer,
      body: (running) => runHandler(() => body(running), undefined, emitter),
      schema: options.result,
    };
  };
  return run.call('step', validate, outcomeOf);
}

async function outcomeOf(site: CallSite, given: GivenStep): Promise<Outcome> {
  const { run, scope, scheduler, call } = site;
  const recorded = run.journal.steps.get(given.id);
  if (recorded !== undefined) {
    if (run.flushOutput) await run.flushOutput();
    // The output of a failed call of a model is only the beginning of a response.
    if (given.role !== 'model' || recorded.error === undefined) repeatChunks(run, given, recorded);
    if (recorded.error !== undefined)
      return { kind: 'failure', error: stepErrorOf(given.name, recorded.error) };
    return { kind: 'value', value: await resultOf(run, given, recorded) };
  }
  const startable = scheduler.whenStartable(call);
  if (startable !== undefined) await startable;
  const { count: tried, wasPostponed } = run.journal.triesOf(given.id);
  if (!run.journal.muting.has(given.id) && tried === 0 && !wasPostponed) scope.muting = undefined;
  return execute(site, given);
}

async function execute(site: CallSite, given: GivenStep): Promise<Outcome> {
  const { run, scope, scheduler, call } = site;
  for (;;) {
    const failed = given.retry ? run.journal.triesOf(given.id).count : 0;
    if (failed > 0) await delayRetry(site);
    if (run.recorder.unacknowledged) await run.recorder.unacknowledged;
    run.checkCanWrite();
    if (!scheduler.isOpen(call) || scope.hasEnded || (run.suspender.isRestarting && scope.depth === 0)) break;
    const outcome = await new StepTry(run, given, failed + 1, call).execute();
    if (outcome.kind === 'value') return outcome;
    if (mustRestart(given, outcome)) {
      run.checkCanWrite();
      run.suspender.restart();
      break;
    }
    if (outcome.kind === 'failure') return outcome;
  }
  // The next run continues the step.
  call.body = BLOCKED;
  run.suspender.changed();
  return never();
}

/** Only a new delivery makes readers discard the output of a failed try, and passes the circuit breaker. */
function mustRestart({ role }: GivenStep, outcome: Exclude<TryOutcome, { kind: 'value' }>): boolean {
  if (outcome.kind === 'retry') return outcome.hasOutput || outcome.isPostponed;
  return outcome.hasOutput && (outcome.error.final || role === 'model');
}

async function delayRetry({ run, scope, call }: CallSite): Promise<void> {
  const { clock } = run.deps;
  const { failures, last } = run.journal.triesOf(call.id);
  const ms = last?.retryAfterMs ?? 0;
  if (ms <= MAX_LOCAL_DELAY_MS) {
    const remainingMs = last ? run.journal.remainingDelayMs(last) : 0;
    return remainingMs > 0 ? sleep(clock, remainingMs, run.host.signal()) : undefined;
  }
  const id = retryIdOf(call.id, failures);
  call.withdraw = () => run.waits.withdraw(id);
  if (!run.journal.waits.get(id)) await run.waits.open({ id, kind: WaitKind.RETRY, durationMs: BigInt(ms) });
  run.checkCanWrite();
  const ended = run.waits.whenEnded(id);
  call.body = BLOCKED;
  call.awaitedId = id;
  run.suspender.changed();
  await ended;
  call.body = call.awaitedId = call.withdraw = undefined;
  scope.addWait(clock.elapsed());
  run.suspender.changed();
}

function repeatChunks(
  run: Run,
  { outer, hasOwnOutput }: GivenStep,
  { hasChunks, missingChunks }: RecordedStep,
): void {
  if (hasOwnOutput) return;
  if (hasChunks) outer.addOutput(0);
  for (const { value, contentType, step } of missingChunks) {
    if (value.case === undefined) continue;
    outer.addOutput(1);
    void run.recorder.emit({ ...value, contentType, step, repeated: true });
  }
}

function resultOf(run: Run, { name, schema }: GivenStep, recorded: RecordedStep): Promise<unknown> {
  return decodeResult(name, recorded, schema, true).catch((error: unknown) => run.fail(error));
}
