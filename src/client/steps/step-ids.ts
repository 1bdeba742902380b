import type { ContentValue } from '../../wire/native/frames/client-batch.ts';
import { invalidField } from '../base/checks.ts';
import type { IdPart } from '../subtasks/subtask-ids.ts';
import { idOf } from '../subtasks/subtask-ids.ts';

const OWN_DIGITS = 16;

/** Derives the ids of the steps and the waits in one execution of a handler or a step. All SDKs derive the same ids. */
export class StepIds {
  /** The number of sleeps without a key so far. */
  sleepCount = 0;
  /** Set while a callback of a request makes a call. Such calls are counted apart, because later runs may lack them. */
  occasion: readonly string[] | undefined;
  private readonly prefix: string;
  /** The number of equal calls so far, by the id of the first. */
  private readonly counts = new Map<string, number>();

  /** @param outer the id of the enclosing step; '' for the handler */
  constructor(outer: string) {
    this.prefix = outer === '' ? '' : `${outer}/`;
  }

  /** @throws HubError `invalid` if an earlier step had this name and key. */
  step(name: string, key: string): string {
    if (key === '') return this.counted(['step', name]);
    return this.keyed(['step', name], key, `steps with the name ${JSON.stringify(name)}`);
  }

  /** The id that {@link step} would return next. */
  peekStep(name: string, key: string): string {
    if (key !== '') return this.idOf(['step', name, 'key', key]);
    const idAt = (occurrence: number): string => this.idOf(['step', name, 'occurrence', String(occurrence)]);
    return idAt(this.counts.get(idAt(0)) ?? 0);
  }

  /** @throws HubError `invalid` if an earlier sleep had this key. */
  sleep(key: string): string {
    if (key !== '') return this.keyed(['sleep', ''], key, 'sleeps');
    if (this.occasion) return this.counted(['sleep', '']);
    return this.idOf(['sleep', '', 'occurrence', String(this.sleepCount++)]);
  }

  receive(name: string): string {
    return this.counted(['receive', name]);
  }

  take(name: string): string {
    return this.counted(['take', name]);
  }

  /** @param child the id of the sub-task, or its mailbox if the id depends on an upload */
  request(child: string): string {
    return this.counted(['request', child]);
  }

  publish(child: string): string {
    return this.counted(['publish', child]);
  }

  /** The id depends on the question, so that an answer never applies to another one. */
  ask(question: ContentValue): string {
    return this.counted(partsOf(question));
  }

  private counted(parts: readonly IdPart[]): string {
    const call = this.occasion ? [...parts, ...this.occasion] : parts;
    const first = this.idOf([...call, 'occurrence', '0']);
    const occurrence = this.count(first);
    return occurrence === 0 ? first : this.idOf([...call, 'occurrence', String(occurrence)]);
  }

  private keyed(call: readonly IdPart[], key: string, what: string): string {
    const id = this.idOf([...call, 'key', key]);
    if (this.count(id) === 0) return id;
    throw invalidField('key', `${JSON.stringify(key)} is used by two ${what}; give each its own key`);
  }

  /** Counts a call, and returns the number of earlier ones. */
  private count(id: string): number {
    const earlier = this.counts.get(id) ?? 0;
    this.counts.set(id, earlier + 1);
    return earlier;
  }

  private idOf(parts: readonly IdPart[]): string {
    return this.prefix + idOf(parts).slice(0, OWN_DIGITS);
  }
}

/** Identifies a question, whichever call asks it. */
export function questionIdOf(question: ContentValue): string {
  return idOf(partsOf(question));
}

function partsOf(question: ContentValue): IdPart[] {
  return ['ask', question.case === 'data' ? 'bytes' : question.case, question.value];
}

/** The id of the delay that follows so many failures of a step. */
export function retryIdOf(step: string, failures: number): string {
  return `${step}/${idOf(['retry', String(failures)]).slice(0, OWN_DIGITS)}`;
}

/** The id of the step around a call; '' for the handler. */
export function outerOf(id: string): string {
  return id.slice(0, Math.max(0, id.lastIndexOf('/')));
}

/** A task as it was first accepted. */
export interface TaskOrigin {
  readonly mailbox: string;
  readonly id: string;
  readonly acceptedAtMs: number;
  /** See `JournalHeader.key_namespace`. */
  readonly namespace?: string | undefined;
}

/** The idempotency key of a step. A replay of a dead letter keeps it. */
export function idempotencyKeyOf({ mailbox, id, acceptedAtMs, namespace }: TaskOrigin, step: string): string {
  return idOf([mailbox, id, String(acceptedAtMs), step, ...(namespace ? [namespace] : [])]);
}
