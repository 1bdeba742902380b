/** Converts the waits of a task from and to their messages. */
import type { MessageInitShape } from '@bufbuild/protobuf';
import { create } from '@bufbuild/protobuf';
import type { EarlyInput, TaskWait, WaitEnd, WaitKind, WaitOutcome } from '../../core/shard/task-waits.ts';
import { invalid } from '../../std/errors.ts';
import * as pb from '../gen/agenthub/v1/stream_pb.ts';

const KINDS: Readonly<Record<WaitKind, pb.WaitKind>> = {
  ask: pb.WaitKind.ASK,
  receive: pb.WaitKind.RECEIVE,
  sleep: pb.WaitKind.SLEEP,
  take: pb.WaitKind.TAKE,
  retry: pb.WaitKind.RETRY,
};

const ENDS: Readonly<Record<WaitEnd, pb.WaitEnd>> = {
  input: pb.WaitEnd.INPUT,
  elapsed: pb.WaitEnd.ELAPSED,
  woken: pb.WaitEnd.WOKEN,
  withdrawn: pb.WaitEnd.WITHDRAWN,
};

/** The name of a kind. @throws HubError `invalid` if it is unknown. */
export function waitKindOf(kind: pb.WaitKind): WaitKind {
  return nameOf(KINDS, kind, 'wait.kind');
}

/** The event of a wait's end, without its time. */
export function waitEndedOf(id: string, { end, inputs }: WaitOutcome): pb.WaitEnded {
  return create(pb.WaitEndedSchema, { id, end: ENDS[end], inputNumbers: inputs.map(({ number }) => number) });
}

/** A wait as the summary of its task stores it. */
export function waitMessageOf({ ended, ...wait }: TaskWait): MessageInitShape<typeof pb.WaitSummarySchema> {
  return {
    ...wait,
    kind: KINDS[wait.kind],
    untilMs: wait.untilMs === Infinity ? 0n : BigInt(wait.untilMs),
    questionNumbers: [...wait.questionNumbers],
    ...(ended && { end: ENDS[ended.end], endNumber: ended.number, inputs: [...ended.inputs] }),
  };
}

/** The inverse of {@link waitMessageOf}. @throws HubError `invalid` */
export function taskWaitOf(message: pb.WaitSummary): TaskWait {
  const { id, inputName, number, questionNumbers, isShown, timersSince, end, endNumber, inputs } = message;
  const untilMs = Number(message.untilMs) || Infinity;
  const wait = {
    id,
    kind: waitKindOf(message.kind),
    inputName,
    number,
    untilMs,
    questionNumbers,
    isShown,
    timersSince,
  };
  if (endNumber === 0) return wait;
  const ended = { end: nameOf(ENDS, end, 'wait.end'), number: endNumber, inputs: inputs.map(earlyInputOf) };
  return { ...wait, ended };
}

/** An early input as a plain object. */
export function earlyInputOf({ name, id, number }: pb.EarlyInput): EarlyInput {
  return { name, id, number };
}

function nameOf<Name extends string>(values: Record<Name, number>, value: number, field: string): Name {
  for (const name in values) if (values[name] === value) return name;
  throw invalid(field, `has the unknown value ${value}`);
}
