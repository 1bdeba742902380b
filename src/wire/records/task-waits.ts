/** Converts the waits of a task from and to their messages. */
import type { MessageInitShape } from '@bufbuild/protobuf';
import { create } from '@bufbuild/protobuf';
import type { Sender } from '../../core/answerers.ts';
import type { EarlyInput, TaskWait, WaitEnd, WaitKind, WaitOutcome } from '../../core/shard/task-waits.ts';
import { invalid } from '../../std/errors.ts';
import * as pb from '../gen/agenthub/v1/stream_pb.ts';
import type { SenderTable } from './sender-table.ts';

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
  return create(pb.WaitEndedSchema, {
    id,
    end: ENDS[end],
    inputNumbers: inputs.map(({ number }) => number),
    jsonInputNumbers: inputs.filter(({ isJson }) => isJson).map(({ number }) => number),
  });
}

/** A wait as the summary of its task stores it. */
export function waitMessageOf(
  { ended, answerers = [], ...wait }: TaskWait,
  senders: SenderTable,
): MessageInitShape<typeof pb.WaitSummarySchema> {
  return {
    ...wait,
    kind: KINDS[wait.kind],
    answerers: [...answerers],
    untilMs: wait.untilMs === Infinity ? 0n : BigInt(wait.untilMs),
    questionNumbers: [...wait.questionNumbers],
    ...(ended && { end: ENDS[ended.end], endNumber: ended.number, inputs: senders.messagesOf(ended.inputs) }),
  };
}

/** The inverse of {@link waitMessageOf}. @throws HubError `invalid` */
export function taskWaitOf(message: pb.WaitSummary, senders: readonly Sender[]): TaskWait {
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
    ...(message.answerers.length > 0 && { answerers: message.answerers }),
  };
  if (endNumber === 0) return wait;
  const ended = {
    end: nameOf(ENDS, end, 'wait.end'),
    number: endNumber,
    inputs: earlyInputsOf(inputs, senders),
  };
  return { ...wait, ended };
}

/** Early inputs as plain objects. */
export function earlyInputsOf(inputs: readonly pb.EarlyInput[], senders: readonly Sender[]): EarlyInput[] {
  return inputs.map(({ name, id, number, sender, isJson }) => ({
    name,
    id,
    number,
    ...(isJson && { isJson }),
    ...(sender > 0 && { sender: senders[sender - 1] }),
  }));
}

function nameOf<Name extends string>(values: Record<Name, number>, value: number, field: string): Name {
  for (const name in values) if (values[name] === value) return name;
  throw invalid(field, `has the unknown value ${value}`);
}
