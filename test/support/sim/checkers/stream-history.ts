import type { StreamEvent } from '../../../../src/wire/gen/agenthub/v1/stream_pb.ts';
import { Outcome } from '../../../../src/wire/gen/agenthub/v1/task_pb.ts';
import { contentText, eventText } from '../../clients/event-text.ts';
import type { TaskHistory } from './ledger.ts';
import { InvariantViolation } from './ledger.ts';

/** One delivery of a streaming task, with everything that its worker has sent. */
export interface Turn {
  /** Unique in the simulation. Every chunk, question and result of the turn begins with it. */
  readonly name: string;
  /** The inputs of the task's continuation. */
  readonly inputs: readonly string[];
  /** The version of the continuation's state; 0 if there is none. Each saved state increments it. */
  readonly stateVersion: number;
  /** The chunks that were sent, in order. */
  readonly chunks: string[];
  /** How many of the chunks were acknowledged. */
  acknowledged: number;
  /** The index of the first chunk that was sent after the lease had certainly ended. */
  staleFrom: number;
  /** Whether the broker has acknowledged a write or a suspension. */
  confirmed: boolean;
  /** Whether the broker has acknowledged the suspension. */
  suspended: boolean;
  /** Whether the lease has certainly ended. */
  ended: boolean;
}

/**
 * What writers, readers and answerers have observed of one task's events, and the guarantees for these observations.
 * It does not depend on how a broker works.
 */
export class StreamHistory {
  readonly task: TaskHistory;
  /** Whether the shard may be too full for the task's events. A suspension then fails the task. */
  readonly mayExceedQuota: boolean;
  private readonly turns = new Map<string, Turn>();
  /** The events that any reader has seen, by number. */
  private readonly seen = new Map<number, StreamEvent>();
  /** The event numbers of the acknowledged inputs, by id. */
  private readonly inputs = new Map<string, number>();
  /** The highest version of a state that was acknowledged. */
  private savedVersion = 0;

  constructor(task: TaskHistory, mayExceedQuota: boolean) {
    this.task = task;
    this.mayExceedQuota = mayExceedQuota;
    // A full shard deletes dead letters.
    task.purgeRequested ||= mayExceedQuota;
  }

  /** Whether the task certainly has events, so that brokers must find it forever. */
  get hasEvents(): boolean {
    const isStored = (turn: Turn): boolean => turn.acknowledged > 0 || turn.suspended;
    return this.seen.size > 0 || [...this.turns.values()].some(isStored);
  }

  violation(what: string): InvariantViolation {
    return new InvariantViolation(`${this.task.fields.to} ${this.task.id}: ${what}`);
  }

  // Writers

  delivered(name: string, inputs: readonly string[], stateVersion: number): Turn {
    const flags = { confirmed: false, suspended: false, ended: false };
    const turn = { name, inputs, stateVersion, chunks: [], acknowledged: 0, staleFrom: Infinity, ...flags };
    this.turns.set(name, turn);
    return turn;
  }

  /** A worker sends chunks and perhaps a state. Call the returned function when the write is acknowledged. */
  writing(turn: Turn, chunks: readonly string[], stateVersion = 0): () => void {
    if (turn.ended) turn.staleFrom = Math.min(turn.staleFrom, turn.chunks.length);
    const count = turn.chunks.push(...chunks);
    const confirm = this.confirmation(turn, stateVersion);
    return () => {
      confirm();
      turn.acknowledged = count;
    };
  }

  /** A worker suspends the task. Call the returned function when the suspension is acknowledged. */
  suspending(turn: Turn, stateVersion = 0): () => void {
    const { mayExceedQuota } = this;
    this.task.rejected ||= mayExceedQuota;
    const confirm = this.confirmation(turn, mayExceedQuota ? 0 : stateVersion);
    return () => {
      confirm();
      turn.suspended = !mayExceedQuota;
      turn.ended = true;
    };
  }

  /** Whatever was acknowledged before a request is sent precedes that request in the log. */
  private confirmation(turn: Turn, stateVersion: number): () => void {
    const { savedVersion } = this;
    const { ended } = turn;
    const earlier = [...this.turns.values()].filter((other) => other.confirmed && other !== turn);
    return () => {
      if (ended) throw this.violation(`a request of ${turn.name} was accepted after its lease had ended`);
      if (!turn.confirmed && turn.stateVersion < savedVersion)
        throw this.violation(`${turn.name} got state ${turn.stateVersion}, but ${savedVersion} was saved`);
      turn.confirmed = true;
      this.savedVersion = Math.max(this.savedVersion, stateVersion);
      for (const other of earlier) other.ended = true;
    };
  }

  // Answerers and readers

  answered(id: string, number: number): void {
    const before = this.inputs.get(id) ?? number;
    if (before !== number) throw this.violation(`the input ${id} has the numbers ${before} and ${number}`);
    this.inputs.set(id, number);
  }

  /** A reader has received an event. */
  read(number: number, event: StreamEvent): void {
    if (event.event.case === 'end') {
      // Of a task that is not retained, a broker may know only the outcome, or nothing.
      if (number === 1 && !this.task.fields.retain && !this.hasEvents) return;
      if (event.event.value.incomplete) throw this.violation(`the end, event ${number}, is incomplete`);
    }
    const known = this.seen.get(number);
    if (known && !this.isReplayed(known) && !this.isReplayed(event) && identity(known) !== identity(event))
      throw this.violation(`event ${number} is "${identity(known)}" and "${identity(event)}"`);
    if (!known || this.isReplayed(known)) this.seen.set(number, event);
  }

  /** Whether this is the end of a dead letter whose stream may have continued after a replay. */
  private isReplayed(event: StreamEvent): boolean {
    return this.task.redrives > 0 && isDeadLetterEnd(event);
  }

  /** Checks all events of the task, as read from the start after the simulation has converged. */
  close(events: readonly StreamEvent[]): void {
    const lost = [...this.seen.keys()].find((number) => number > events.length);
    if (lost !== undefined) throw this.violation(`event ${lost} was read, and is lost`);
    for (const [id, number] of this.inputs) {
      const { event } = events[number - 1] ?? {};
      if (event?.case !== 'input' || event.value.id !== id)
        throw this.violation(`the input ${id} was acknowledged as event ${number}, and is lost`);
    }
    this.checkQuestions(events);
    this.checkTurns(events);
    this.checkText(events);
  }

  /** A question is followed by one input, or ends the task without success. Each input id occurs once. */
  private checkQuestions(events: readonly StreamEvent[]): void {
    const ids = new Set<string>();
    events.forEach(({ event }, index) => {
      const waits = events[index - 1]?.event.case === 'question';
      if (event.case === 'input') {
        if (!waits || ids.has(event.value.id)) throw this.violation(`event ${index + 1} answers no question`);
        ids.add(event.value.id);
      } else if (waits && (event.case === 'end' ? isSuccess(events[index]!) : this.task.redrives === 0))
        throw this.violation(`event ${index + 1} follows a question without an answer`);
    });
  }

  /** The events of a turn are adjacent, in order and complete, and its worker knew all earlier inputs. */
  private checkTurns(events: readonly StreamEvent[]): void {
    const stored = new Map<Turn, number>();
    const asked = new Set<Turn>();
    const inputs: string[] = [];
    let current: Turn | undefined;
    for (const [index, streamEvent] of events.entries()) {
      const { event } = streamEvent;
      const what = `event ${index + 1} (${eventText(streamEvent)})`;
      if (event.case === 'input') inputs.push(contentText(event.value.content));
      const turn = this.authorOf(streamEvent);
      if (turn && turn !== current && stored.has(turn))
        throw this.violation(`${what} is from a former lease`);
      current = event.case === 'question' ? undefined : turn;
      if (!turn) continue;
      if (turn.inputs.join() !== inputs.join())
        throw this.violation(`${turn.name} got the inputs [${turn.inputs.join()}] for [${inputs.join()}]`);
      const count = stored.get(turn) ?? 0;
      stored.set(turn, event.case === 'output' ? count + 1 : count);
      if (event.case === 'question') asked.add(turn);
      if (event.case !== 'output') continue;
      if (contentText(event.value) !== turn.chunks[count])
        throw this.violation(`${what} should be chunk ${count} of ${turn.name}`);
      if (count >= turn.staleFrom) throw this.violation(`${what} was sent after its lease had ended`);
    }
    for (const turn of this.turns.values()) {
      if ((stored.get(turn) ?? 0) < turn.acknowledged)
        throw this.violation(`acknowledged chunks of ${turn.name} are lost`);
      if (turn.suspended && !asked.has(turn)) throw this.violation(`the question of ${turn.name} is lost`);
    }
  }

  /** At each question and at a successful end, the output that a reader keeps is exactly that of the last worker. */
  private checkText(events: readonly StreamEvent[]): void {
    let kept: string[] = [];
    for (const streamEvent of events) {
      const { event } = streamEvent;
      if (event.case === 'output') kept.push(contentText(event.value));
      else if (event.case === 'attempt') kept = [];
      else {
        const turn = this.authorOf(streamEvent);
        if (turn && kept.join() !== turn.chunks.slice(0, Math.max(turn.acknowledged, kept.length)).join())
          throw this.violation(`readers keep [${kept.join()}] as the output of ${turn.name}`);
        if (event.case === 'question') kept = [];
      }
    }
  }

  /** The turn that has sent this chunk, question or result. */
  private authorOf(streamEvent: StreamEvent): Turn | undefined {
    const { event } = streamEvent;
    let text: string;
    if (event.case === 'output') text = contentText(event.value);
    else if (event.case === 'question') text = contentText(event.value.content);
    else if (event.case === 'end' && isSuccess(streamEvent) && event.value.result!.executor !== '')
      text = Buffer.from(event.value.result!.payload).toString();
    else return undefined;
    const turn = this.turns.get(text.split(' ', 1)[0]!);
    if (!turn) throw this.violation(`no worker has sent "${eventText(streamEvent)}"`);
    return turn;
  }
}

/** Whether the event ends a task as a dead letter, which an administrator can replay. */
export function isDeadLetterEnd({ event }: StreamEvent): boolean {
  const outcome = event.case === 'end' ? event.value.result?.outcome : undefined;
  return outcome === Outcome.FAILED || outcome === Outcome.EXPIRED;
}

function isSuccess({ event }: StreamEvent): boolean {
  return event.case === 'end' && event.value.result?.outcome === Outcome.SUCCEEDED;
}

/** A text that differs for different events. */
function identity(streamEvent: StreamEvent): string {
  const { value } = streamEvent.event;
  return `${eventText(streamEvent)}${value && 'atMs' in value ? ` at ${value.atMs}` : ''}`;
}
