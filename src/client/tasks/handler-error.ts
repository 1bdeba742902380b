import { HubError, isError, messageOf } from '../../std/errors.ts';
import {
  AnswerTimeout,
  hiddenCauses,
  isCancelledByCaller,
  isFinalTreeRefusal,
  PermanentError,
  RetryLater,
  standsFor,
  StepError,
  storedFailures,
  TaskFailedError,
} from './failures.ts';

/** How to settle the task of a handler that has thrown. */
export type Failure =
  | Postponement
  | {
      readonly kind: 'attempt' | 'permanent';
      readonly text: string;
      readonly stack: string;
      /** See `agenthub.v1.Failed.public_error`. */
      readonly publicError?: string;
      /** Set if a model is unavailable: the delay that its provider has asked for, or 0. */
      readonly outageMs?: number;
    };

interface Postponement {
  readonly kind: 'later';
  readonly afterMs: number;
  readonly holdMailbox: boolean;
}

type Classification = Postponement | { readonly kind: 'attempt' | 'permanent' };

/** A thrown value with the errors inside it. */
interface ErrorTree {
  readonly error: unknown;
  /** The members of an AggregateError or a SuppressedError. */
  readonly members: readonly ErrorTree[];
  readonly cause: ErrorTree | undefined;
}

const MAX_DEPTH = 10;
/** Bounds the work for errors that share their members, level after level. */
const MAX_ERRORS = 10_000;
const MAX_STACK_CHARS = 8_192;
const MAX_STACKS = 6;
const STACK_SEPARATOR = '\nCaused by: ';
/** Class names that would add nothing to a message. */
const GENERIC_CLASSES = new Set(['', 'Error', 'PermanentError']);

/** Classifies and describes a value that a handler has thrown, including its causes and members. Never throws. */
export function failureOf(error: unknown): Failure {
  try {
    const tree = treeOf(error);
    const classification = classify(tree) ?? { kind: 'attempt' };
    if (classification.kind === 'later') return classification;
    const failure = { kind: classification.kind, text: textOf(tree), stack: stackOf(tree) };
    const publicError = failure.kind === 'permanent' ? publicErrorOf(tree) : '';
    return publicError === '' ? failure : { ...failure, publicError };
  } catch {
    // A getter of the error has thrown.
    return { kind: 'attempt', text: messageOf(error), stack: '' };
  }
}

/** A thrown value with its causes and members. Never throws. */
export function errorsIn(error: unknown): unknown[] {
  const flattened = ({ error: own, members, cause }: ErrorTree): unknown[] => [
    own,
    ...members.flatMap(flattened),
    ...(cause ? flattened(cause) : []),
  ];
  try {
    return flattened(treeOf(error));
  } catch {
    return [error];
  }
}

/** The name of the class of a thrown value. */
export function typeOf(error: unknown): string {
  return isError(error) ? classOf(error) || messageOf(error.name) : 'Error';
}

function treeOf(root: unknown): ErrorTree {
  let budget = MAX_ERRORS;
  const visit = (given: unknown, ancestors: readonly unknown[]): ErrorTree => {
    const error = standsFor.get(given as Error) ?? given;
    if (!isError(error) || ancestors.length === MAX_DEPTH || budget <= 0)
      return { error, members: [], cause: undefined };
    const path = [...ancestors, error];
    const children = (errors: readonly unknown[]): ErrorTree[] => {
      budget -= errors.length;
      return errors.filter((one) => one !== undefined && !path.includes(one)).map((one) => visit(one, path));
    };
    return {
      error,
      cause: children([hiddenCauses.get(error) ?? error.cause])[0],
      members: children(membersOf(error)),
    };
  };
  return visit(root, []);
}

/** Avoids `instanceof`, which fails for errors of another realm, such as Node's own errors under Jest. */
function membersOf(error: Error): readonly unknown[] {
  if ('suppressed' in error && 'error' in error) return [error.suppressed, error.error];
  return 'errors' in error && Array.isArray(error.errors) ? error.errors : [];
}

/** The outermost error with a classification decides; undefined if there is none. */
function classify({ error, members, cause }: ErrorTree): Classification | undefined {
  return classifyOne(error) ?? classifyGroup(members) ?? (cause && classify(cause));
}

function classifyOne(error: unknown): Classification | undefined {
  if (error instanceof RetryLater)
    return { kind: 'later', afterMs: error.ms, holdMailbox: error.holdMailbox };
  // Later runs lack the cause, so the cause must not decide.
  if (error instanceof StepError) return { kind: error.permanent || error.final ? 'permanent' : 'attempt' };
  if (error instanceof AnswerTimeout) return { kind: 'permanent' };
  // A failed sub-task has used up its own attempts. Retries would multiply with each level of agents.
  if (error instanceof TaskFailedError)
    return {
      kind: error.result.outcome === 'expired' && !storedFailures.has(error) ? 'attempt' : 'permanent',
    };
  // `invalid` includes input that can't be decoded and results that can't be encoded.
  if (error instanceof PermanentError || (error instanceof HubError && error.code === 'invalid'))
    return { kind: 'permanent' };
  // A retry would download the same damaged payload.
  if (error instanceof HubError && error.code === 'corrupt') return { kind: 'permanent' };
  return isFinalTreeRefusal(error) ? { kind: 'permanent' } : undefined;
}

function classifyGroup(members: readonly ErrorTree[]): Classification | undefined {
  const classifications = members.filter(({ error }) => !isCancellation(error)).map(classify);
  if (classifications.every((classification) => classification === undefined)) return undefined;
  if (classifications.some((classification) => classification?.kind === 'permanent'))
    return { kind: 'permanent' };
  if (!classifications.every((classification) => classification?.kind === 'later'))
    return { kind: 'attempt' };
  return {
    kind: 'later',
    afterMs: classifications.reduce((longest, { afterMs }) => Math.max(longest, afterMs), 0),
    holdMailbox: classifications.some(({ holdMailbox }) => holdMailbox),
  };
}

/** The own message of the outermost `PermanentError`, or ''. Its causes and wrappers are not meant for end users. */
function publicErrorOf({ error, members, cause }: ErrorTree): string {
  if (error instanceof PermanentError) return messageOf(error);
  if (error instanceof StepError) return error.publicError;
  return [...members, ...(cause ? [cause] : [])].map(publicErrorOf).find((text) => text !== '') ?? '';
}

/** Whether the error says that the caller has cancelled an operation. */
function isCancellation(error: unknown): boolean {
  return isCancelledByCaller(error) || (isError(error) && error.name === 'AbortError');
}

/** `Class: message: cause`. Causes matter: the message of a network error is often just `fetch failed`, or empty. */
function textOf({ error, members, cause }: ErrorTree): string {
  const message = messageOf(error);
  if (!isError(error)) return message;
  // An adapter also gives the brand to the original error.
  if (error instanceof StepError && !standsFor.has(error)) {
    const reason = cause ? textOf(cause) : `${error.type}: ${message}`;
    return `the step ${JSON.stringify(error.step)} has failed: ${reason}`;
  }
  // The message of a HubError already explains its cause.
  const inner = error instanceof HubError ? [] : [...members, ...(cause ? [cause] : [])];
  const reasons = inner.map(textOf).filter((reason) => !message.includes(reason));
  const parts = [classOf(error), message, reasons.join('; ')];
  return parts.filter((part) => part !== '').join(': ') || messageOf(error.name);
}

/** Subclasses often inherit `name`, so the constructor is consulted as well. */
function classOf(error: Error): string {
  if (error instanceof TaskFailedError) return 'TaskFailedError';
  const { name, constructor } = error as { name?: unknown; constructor?: { name?: unknown } };
  const candidates = error instanceof HubError ? [constructor?.name, name] : [name, constructor?.name];
  return candidates.find((one): one is string => typeof one === 'string' && !GENERIC_CLASSES.has(one)) ?? '';
}

/** The stack traces, outermost first. If they are too long, each gets an equal share. */
function stackOf(tree: ErrorTree): string {
  const stacks = [...new Set(stacksIn(tree))].slice(0, MAX_STACKS);
  const whole = stacks.join(STACK_SEPARATOR);
  if (whole.length <= MAX_STACK_CHARS) return whole;
  const share = Math.floor(MAX_STACK_CHARS / stacks.length) - STACK_SEPARATOR.length;
  return stacks.map((stack) => shortened(stack, share)).join(STACK_SEPARATOR);
}

function stacksIn({ error, members, cause }: ErrorTree): string[] {
  const own = isError(error) && typeof error.stack === 'string' ? [error.stack] : [];
  return [...own, ...members.flatMap(stacksIn), ...(cause ? stacksIn(cause) : [])];
}

/** Shortens the message before the frames, because the failure's text has the message, too. */
function shortened(stack: string, chars: number): string {
  if (stack.length <= chars) return stack;
  const firstFrame = stack.indexOf('\n    at ');
  const frames = firstFrame < 0 ? '' : stack.slice(firstFrame);
  const messageChars = Math.max(chars - frames.length, Math.floor(chars / 4));
  const message = stack.slice(0, Math.min(messageChars, stack.length - frames.length));
  return (message + frames).slice(0, chars);
}
