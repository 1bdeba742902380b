/** Finds the outcome of a wait, which is open at the broker while the handler runs. */
import { addAbortListener } from 'node:events';
import { HubError } from '../../../std/errors.ts';
import type { WaitEnded } from '../../../wire/gen/agenthub/v1/stream_pb.ts';
import { WaitEnd, WaitKind } from '../../../wire/gen/agenthub/v1/stream_pb.ts';
import { takenContent } from '../../../wire/native/streams/taken-content.ts';
import { clampMs } from '../../base/checks.ts';
import { recording } from '../../contracts/generated.ts';
import { answerSchemaText } from '../../values/answer-schema.ts';
import { isStandardSchema } from '../../values/schema.ts';
import type { Journal } from '../journal.ts';
import type { Call, Outcome } from '../order/call.ts';
import { cancellationBy, recordedSignalOf } from '../order/cancellation.ts';
import type { CallSite, Run } from '../run.ts';
import { outerOf } from '../step-ids.ts';
import { parseContent, parseUnchecked } from '../values.ts';
import { CHANGES, describeCall, MISTAKES } from '../warnings.ts';
import { haveChanged } from './answerers.ts';
import type { GivenWait } from './given-wait.ts';
import { cancellationError, encodeQuestion, reportRefused, timeoutError } from './given-wait.ts';
import { never } from '../../async/never.ts';

const KINDS = {
  ask: WaitKind.ASK,
  receive: WaitKind.RECEIVE,
  sleep: WaitKind.SLEEP,
  takeInputs: WaitKind.TAKE,
};

/** Withdraws a recorded wait that has other answerers, unless an earlier run has acted on its outcome. */
export function withdrawIfOutdated({ journal, waits, deps }: Run, { id, answerers }: GivenWait): void {
  const recorded = journal.waits.get(id);
  if (recorded === undefined || recorded.ended?.inputNumbers.length === 0) return;
  if (
    (recorded.number ?? Infinity) >= journal.progressNumber &&
    haveChanged(recorded.opened.answerers, answerers, deps.observer)
  )
    waits.withdraw(id);
}

/** The outcome from the journal, or else from the broker. */
export async function outcomeOfWait(site: CallSite, wait: GivenWait): Promise<Outcome> {
  const { run, call } = site;
  const recorded = run.journal.waits.get(wait.id);
  call.withdraw = () => run.waits.withdraw(wait.id);
  if (lacksSchema(wait) && !call.isKnown && !run.mistake(MISTAKES.anyAnswer(describeCall(wait)), false))
    return never();
  const aborted =
    recordedSignalOf(call.entry) ?? (wait.signal?.aborted && !recorded?.ended ? wait.signal : undefined);
  if (aborted !== undefined) return cancellation(wait, aborted, 0);
  watchSignal(site, wait);
  const answers = run.changes.awaitAnswers(site.scope, call);
  if (answers && !(await answers)) return never();
  let outcome = await outcomeOf(
    site,
    wait,
    recorded?.ended ?? (await awaitEnd(site, wait, recorded === undefined)),
  );
  while (outcome === undefined) outcome = await outcomeOf(site, wait, await awaitEnd(site, wait, true));
  return outcome;
}

function lacksSchema({ method, answer }: GivenWait): boolean {
  return method === 'ask' && answer === undefined;
}

/** An outcome that an earlier run may have got wins over the signal. Any other input must go back to the broker. */
function watchSignal({ run, scheduler, call }: CallSite, wait: GivenWait): void {
  const { signal } = wait;
  if (!signal || signal.aborted) return;
  const { clock } = run.deps;
  const start = clock.elapsed();
  const listener = addAbortListener(signal, () => {
    if (call.entry === undefined && (call.recordedAt === undefined || call.isConcurrent))
      scheduler.settle(call, cancellation(wait, signal, clampMs(clock.elapsed() - start)));
  });
  call.onEnd = () => listener[Symbol.dispose]();
}

function cancellation(wait: GivenWait, signal: AbortSignal, afterMs: number): Outcome {
  return cancellationBy(signal, cancellationError(wait, signal), afterMs);
}

async function awaitEnd(site: CallSite, wait: GivenWait, mustOpen: boolean): Promise<WaitEnded> {
  const { run, scope, scheduler, call } = site;
  // The handler may change the question's object after the call.
  const asked = mustOpen && wait.question !== undefined ? encodeQuestion(run, wait) : undefined;
  const schema = asked?.schema ?? (mustOpen ? answerSchemaText(wait.answer) : '');
  if (!scheduler.isOpen(call)) return never();
  await scheduler.whenStartable(call);
  if (!scheduler.isOpen(call)) return never();
  if (run.journal.waits.get(wait.id) === undefined) scope.muting = undefined;
  if (mustOpen) call.openedAtMs = run.deps.clock.now();
  const opening =
    mustOpen &&
    run.waits.open({
      id: wait.id,
      kind: KINDS[wait.method],
      ...(asked && { question: { value: asked.question } }),
      schema,
      inputName: wait.name,
      answerers: wait.answerers ?? [],
      durationMs: wait.ms === undefined ? undefined : BigInt(wait.ms),
      concurrent: call.isConcurrent,
      sleepsBefore: call.sleepsBefore,
    });
  if (opening) await opening;
  // This also resumes the polling after a wait was opened again.
  run.suspender.changed();
  if (!scheduler.isOpen(call)) return never();
  const ending = run.waits.whenEnded(wait.id);
  call.awaitedId = wait.id;
  scheduler.setActive(call, wait.method === 'takeInputs');
  const ended = await ending;
  scheduler.setActive(call, true);
  if (scheduler.isOpen(call) && !call.isAside) scheduler.order.enqueue(call);
  if (wait.method !== 'takeInputs') scope.addWait(run.deps.clock.elapsed());
  return ended;
}

/** Undefined if the handler's schema refuses the answer. */
async function outcomeOf(
  { run, call }: CallSite,
  wait: GivenWait,
  ended: WaitEnded,
): Promise<Outcome | undefined> {
  const takesAll = wait.method === 'takeInputs';
  if (wait.method === 'sleep') return { kind: 'value', value: undefined };
  if (ended.end !== WaitEnd.INPUT && !takesAll) return { kind: 'failure', error: timeoutError(wait) };
  const values: unknown[] = [];
  call.inputs = [];
  for (const number of ended.inputNumbers) {
    const input =
      run.journal.waits.inputs.get(number) ??
      run.fail(new HubError('corrupt', 'the journal lacks the input of a wait'));
    const taken = takenContent(ended, number, input.content);
    const isUnchecked = wait.method === 'ask' && run.journal.waits.get(wait.id)?.opened.schema === '';
    const validation = await (isUnchecked && wait.answer && !isStandardSchema(wait.answer)
      ? parseUnchecked(taken, answerSchemaText(wait.answer))
      : parseContent(
          taken,
          recording(wait.answer, String(number), () => run),
        ));
    if (!validation.issues) {
      // A recorded question may lack its schema. JSON such as `false` means what the handler reads.
      const isText = typeof validation.value === 'string' || taken?.value.case === 'data';
      const isUnsafe = lacksSchema(wait) && isText && !wasAccepted(run.journal, call);
      if (isUnsafe && !run.mistake(MISTAKES.anyAnswer(describeCall(wait)), true)) return never();
      values.push(validation.value);
      call.inputs.push(input);
      continue;
    }
    reportRefused(run, wait, input, validation.issues);
    if (!takesAll && wasAccepted(run.journal, call) && !run.changes.diverge(CHANGES.outdatedAnswer(wait)))
      return never();
  }
  if (takesAll) return { kind: 'value', value: values };
  return values.length === 0 ? undefined : { kind: 'value', value: values[0] };
}

/** Whether an earlier run has got the answer: it has recorded the hand-over, or has made a later call that was alone. */
function wasAccepted({ steps, waits }: Journal, { id, entry, recordedAt = Infinity }: Call): boolean {
  if (entry !== undefined || waits.get(id)?.opened.concurrent !== false) return entry !== undefined;
  return [...steps.keys(), ...waits.ids].some((other) => {
    const { concurrent } = steps.get(other) ?? waits.get(other)!.opened;
    const { number = Infinity } = steps.get(other) ?? waits.get(other)!;
    return outerOf(other) === outerOf(id) && !concurrent && number > recordedAt;
  });
}
