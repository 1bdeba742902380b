import type { StreamEvent as WireEvent } from '../../wire/gen/agenthub/v1/stream_pb.ts';
import { create } from '@bufbuild/protobuf';
import { ResultSchema } from '../../wire/gen/agenthub/v1/task_pb.ts';
import { Content, Input } from '../values/content.ts';
import type { Downloader } from '../messages.ts';
import { TaskResult } from '../messages.ts';

/** An event of a task. The events of a task are numbered from 1, and every reader gets the same numbers. */
export type StreamEvent = OutputEvent | AttemptEvent | QuestionEvent | InputEvent | EndEvent;

/** A chunk of output. */
export interface OutputEvent {
  readonly kind: 'output';
  readonly number: number;
  readonly content: Content;
}

/**
 * Precedes the first output or question of an attempt. Discard the output since the last question or, if there was no
 * question, all output.
 */
export interface AttemptEvent {
  readonly kind: 'attempt';
  readonly number: number;
  /** From 1. */
  readonly attempt: number;
  /** The agent that works on the task. */
  readonly executor: string;
  /** Unix milliseconds. */
  readonly atMs: number;
}

/** The task is suspended until it gets an input. */
export interface QuestionEvent {
  readonly kind: 'question';
  readonly number: number;
  readonly content: Content;
  /** Unix milliseconds. */
  readonly atMs: number;
}

/** The answer to the last question. */
export interface InputEvent {
  readonly kind: 'input';
  readonly number: number;
  readonly content: Input;
}

/** The last event. */
export interface EndEvent {
  readonly kind: 'end';
  readonly number: number;
  /** Check its `outcome`: the stream of a task that has failed ends like any other. */
  readonly result: TaskResult;
  /** Whether the payload of the result, or events before this one, are missing because the broker does not store them. */
  readonly incomplete: boolean;
}

/** Converts an event; undefined if its kind is unknown. */
export function streamEventOf(
  { event }: WireEvent,
  number: number,
  downloader: Downloader,
): StreamEvent | undefined {
  switch (event.case) {
    case 'output':
      return { kind: 'output', number, content: new Content(event.value) };
    case 'attempt': {
      const { attempt, executor, atMs } = event.value;
      return { kind: 'attempt', number, attempt, executor, atMs: Number(atMs) };
    }
    case 'question': {
      const { content, atMs } = event.value;
      return { kind: 'question', number, content: new Content(content), atMs: Number(atMs) };
    }
    case 'input':
      return { kind: 'input', number, content: new Input(event.value) };
    case 'end': {
      const { result = create(ResultSchema), incomplete } = event.value;
      return { kind: 'end', number, result: new TaskResult(result, downloader), incomplete };
    }
    default:
      return undefined;
  }
}
