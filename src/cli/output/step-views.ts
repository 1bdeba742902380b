import { Content } from '../../client/values/content.ts';
import { shortDuration } from '../../std/duration.ts';
import type { ListedStep } from '../../wire/native/streams/step-list.ts';
import { bytes, clipped, count, time } from './format.ts';
import type { Column } from './output.ts';
import { numberColumn } from './output.ts';
import { senderText } from './sender.ts';
import { payloadText, payloadView } from './views.ts';

/** How much of a question or an error a table shows. */
const MAX_TEXT_CHARS = 80;

/** A step in a table. `level` counts the listed steps around it. */
export interface StepRow {
  readonly step: ListedStep;
  readonly level: number;
}

/** A step as JSON, with its result if that was read. */
export function stepView(step: ListedStep): object {
  const { number, id, depth, kind, name, key, state, endedAtMs, cost, error, question, result } = step;
  return {
    number,
    id,
    depth,
    kind,
    name: name || undefined,
    key: key || undefined,
    state,
    discarded: step.discarded,
    startedAt: time(step.startedAtMs),
    [state === 'waiting' ? 'until' : 'endedAt']: endedAtMs > 0 ? time(endedAtMs) : undefined,
    cost,
    error: error && {
      type: error.type,
      message: error.message,
      permanent: error.permanent,
      final: error.final || undefined,
      fields: fieldsOf(error.fields),
    },
    retryAfterMs: step.retryAfterMs,
    question: question && payloadView(new Content(question)),
    answerers: step.answerers,
    answeredBy: step.answeredBy,
    onBehalfOf: step.onBehalfOf,
    answeredAt: step.answeredAtMs && time(step.answeredAtMs),
    resultBytes: step.resultBytes || undefined,
    result: result && payloadView(new Content(result)),
  };
}

/** The broker stores the fields of an error as the worker has sent them. */
function fieldsOf(json: string): unknown {
  try {
    return JSON.parse(json);
  } catch {
    return undefined;
  }
}

/** Moves each step before the steps inside it. Otherwise the steps keep the order of their events. */
export function stepRows(steps: readonly ListedStep[]): StepRow[] {
  // An inner step ends first, so its rows wait here under the id of the step around it.
  const inner = new Map<string, StepRow[][]>();
  const inOrder = (branches: StepRow[][]): StepRow[] =>
    branches.sort(([a], [b]) => a!.step.number - b!.step.number).flat();
  for (const step of steps) {
    const below = inOrder(inner.get(step.id) ?? []).map((row) => ({ ...row, level: row.level + 1 }));
    inner.delete(step.id);
    const outerId = step.id.slice(0, Math.max(0, step.id.lastIndexOf('/')));
    const branches = inner.get(outerId) ?? [];
    branches.push([{ step, level: 0 }, ...below]);
    inner.set(outerId, branches);
  }
  return inOrder([...inner.values()].flat());
}

/** The columns of a table of steps. */
export function stepColumns(now: number): Column<StepRow>[] {
  return [
    numberColumn('NUMBER', ({ step }) => step.number),
    { head: 'STEP', value: titleOf },
    { head: 'STATE', value: ({ step }) => stateText(step) },
    { head: 'STARTED', value: ({ step }) => time(step.startedAtMs) },
    numberColumn('TOOK', ({ step: { state, startedAtMs, endedAtMs } }) =>
      state === 'abandoned' ? '' : shortDuration((state === 'waiting' ? now : endedAtMs) - startedAtMs),
    ),
    numberColumn('COST', ({ step: { cost } }) => (cost === undefined ? '' : count(cost))),
    { head: 'DETAILS', value: ({ step }) => detailsOf(step) },
  ];
}

/** One line for each wait whose sender is known. */
export function answerLines(rows: readonly StepRow[]): string[] {
  return rows.flatMap(({ step }) =>
    step.answeredAtMs
      ? [`Step ${step.number} was answered at ${time(step.answeredAtMs)} by ${senderText(step)}`]
      : [],
  );
}

function stateText({ state, discarded }: ListedStep): string {
  if (discarded) return 'discarded';
  return state === 'timedOut' ? 'timed out' : state;
}

function titleOf({ step: { kind, name, key, depth }, level }: StepRow): string {
  // At level 0, the step around an inner step has not ended.
  const indent = level === 0 && depth > 0 ? '… ' : '  '.repeat(level);
  if (kind === 'step') return `${indent}${name}${key === '' ? '' : ` (${key})`}`;
  return indent + (kind === 'receive' ? `receive ${name}` : kind);
}

function detailsOf({
  kind,
  state,
  endedAtMs,
  error,
  retryAfterMs,
  question,
  resultBytes,
}: ListedStep): string {
  if (error) {
    const text = `${[error.type, error.message].filter(Boolean).join(': ')} ${error.fields}`.trimEnd();
    const retry = retryAfterMs === undefined ? '' : ` (next try after ${shortDuration(retryAfterMs)})`;
    return clipped(text, MAX_TEXT_CHARS) + retry;
  }
  if (kind === 'ask') return clipped(payloadText(new Content(question)), MAX_TEXT_CHARS);
  if (state === 'waiting' && endedAtMs > 0) return `until ${time(endedAtMs)}`;
  return resultBytes ? `result of ${bytes(resultBytes)}` : '';
}
