import { create, toBinary } from '@bufbuild/protobuf';
import { State } from '../../core/shard/task-table.ts';
import type { History } from '../../history/history.ts';
import { ChurnMap } from '../../std/collections/churn-map.ts';
import type { Done } from '../../std/done.ts';
import { onValue } from '../../std/done.ts';
import { BoundedReader } from '../../wire/codec/bounded-reader.ts';
import { ByteWriter } from '../../wire/codec/bytes.ts';
import type { Outcome } from '../../wire/gen/agenthub/v1/task_pb.ts';
import { ResultSchema } from '../../wire/gen/agenthub/v1/task_pb.ts';
import { endedPage, EventPage, livePage, recordPage } from '../../wire/native/event-page.ts';
import { readTaskRecord } from '../../wire/native/task-record.ts';
import { fieldsOf } from '../owner/tasks/task-fields.ts';
import type { RpcMethod } from '../rpc/method.ts';
import type { Router } from '../rpc/router.ts';
import { loadPendingRecord } from './records.ts';
import { loadResult } from './task-content.ts';
import type { TaskName } from '../../core/task-name.ts';
import type { MailboxLocator, TaskCall, TaskResponse } from './task-rpc.ts';
import { Presence, TaskRpc } from './task-rpc.ts';
import type { Found } from './views.ts';
import { resultOf } from './views.ts';
import type { RecordParts } from '../../wire/native/task-record.ts';
import type { RecordReader } from './records.ts';

/** A page of events, and whose they are. */
export interface EventsRead {
  readonly page: EventPage;
  /** `undefined` if only the outcome of the task is known. The page then has nothing but an incomplete end. */
  readonly requester: string | undefined;
  /** If the page is from the record store: when that task ended. A plain task may have reused its id since. */
  readonly storedEndMs?: number;
}

interface Cursor {
  readonly after: number;
  /** Whether the owner waits a few seconds for an event, instead of responding with an empty page. */
  readonly wait: boolean;
}

/**
 * Reads the committed events of any task: from its owner, or from the history after the owner has released the task.
 *
 * Readers pull one page after the other. So the owner keeps no state for them that a failover could lose, and a slow
 * reader makes nobody buffer.
 */
export class EventReader {
  private readonly history: History;
  private readonly records: RecordReader;
  private readonly rpc: TaskRpc<Cursor, EventsRead>;
  /** The readers that wait for the same page share one call. */
  private readonly waiting = new ChurnMap<string, Done<EventsRead | undefined>[]>();

  constructor(router: Router, broker: MailboxLocator, history: History, records: RecordReader) {
    this.history = history;
    this.records = records;
    this.rpc = new TaskRpc(router, broker, READ_EVENTS, (call, done) => this.readLocally(call, done));
  }

  /** Reads the page that follows the event `after`. The result is `undefined` if no such events are stored. */
  read(mailbox: string, id: string, after: number, wait: boolean, done: Done<EventsRead | undefined>): void {
    if (!wait) return this.fetch({ mailbox, id }, { after, wait }, done);
    const key = `${after}\n${mailbox}\n${id}`;
    const shared = this.waiting.get(key);
    if (shared) return void shared.push(done);
    const readers = [done];
    this.waiting.set(key, readers);
    this.fetch({ mailbox, id }, { after, wait }, (...outcome) => {
      this.waiting.delete(key);
      for (const reader of readers) reader(...outcome);
    });
  }

  private fetch(
    task: TaskName,
    cursor: Cursor,
    done: Done<EventsRead | undefined>,
    isExpected = cursor.after > 0,
  ): void {
    const onResponse: Done<TaskResponse<EventsRead>> = (error, response) => {
      if (error) return done(error, undefined);
      if (response.presence === Presence.here) return done(undefined, response.value);
      this.records.getStored(task, (storeError, record) => {
        if (storeError) return done(storeError, undefined);
        if (record)
          return done(undefined, { ...readRecord(record, cursor.after), storedEndMs: record.finishedAt });
        // Both brokers may lack the first placement rules, under which another broker has accepted the task.
        const mayBeMissed = response.presence === Presence.unknown && !response.hasRules && !isExpected;
        if (mayBeMissed) this.fetch(task, cursor, done, true);
        else done(undefined, response.value);
      });
    };
    this.rpc.call(task, cursor, onResponse, isExpected);
  }

  private readLocally(call: TaskCall<Cursor>, done: Done<TaskResponse<EventsRead>>): void {
    const { after, wait } = call.argument;
    const respond = (value: EventsRead): void => done(undefined, { presence: Presence.here, value });
    const found = call.find();
    if (!found || !('slot' in found) || found.owner.state.tasks.state[found.slot] === State.dead)
      return this.readEnded(call, found, done);
    const { owner, slot } = found;
    const { requester } = fieldsOf(owner.state, slot);
    if (!wait || after < (owner.state.streams.get(slot)?.count ?? 0))
      return owner.contents.loadEvents(
        slot,
        after,
        onValue(done, (stream) => respond({ page: livePage(stream, after), requester })),
      );
    owner.waiters.add(slot, (result) => {
      if (!result) return this.readLocally({ ...call, argument: { after, wait: false } }, done);
      respond({
        page: endedPage(undefined, { eventCount: 0, result, isResultComplete: true }, after),
        requester,
      });
    });
  }

  private readEnded(
    call: TaskCall<Cursor>,
    found: Found | undefined,
    done: Done<TaskResponse<EventsRead>>,
  ): void {
    const onRecord = (record: Uint8Array | undefined): void => {
      const read = record && readRecord(readTaskRecord(record), call.argument.after);
      if (read) done(undefined, { presence: Presence.here, value: read });
      else if (!found) done(undefined, { presence: Presence.unknown });
      else
        this.readRemains(
          call,
          found,
          onValue(done, (value) => done(undefined, { presence: Presence.ended, value })),
        );
    };
    loadPendingRecord(call, onValue(done, onRecord));
  }

  /** Reads what a shard still has of an ended task: a dead letter with its events, a kept result, or the outcome. */
  private readRemains(
    { mailbox, id, argument: { after } }: TaskCall<Cursor>,
    found: Found,
    done: Done<EventsRead | undefined>,
  ): void {
    if ('slot' in found) return readDeadLetter(found, after, done);
    if (after > 0) return done(undefined, undefined);
    loadResult(found, (error, kept) => {
      if (error) return done(error, undefined);
      const outcome = found.outcome as Outcome;
      const result = toBinary(
        ResultSchema,
        kept ?? create(ResultSchema, { taskId: id, to: mailbox, outcome }),
      );
      // Without a record store, nothing shows whether the task of a kept result had events.
      const isResultComplete = kept !== undefined && this.history.records !== undefined;
      const page = endedPage(undefined, { eventCount: 0, result, isResultComplete }, after);
      done(undefined, { page, requester: kept?.requester });
    });
  }
}

/** Reads a page of a dead letter. If its events are damaged, the page has only an incomplete end. */
function readDeadLetter(
  found: Extract<Found, { slot: number }>,
  after: number,
  done: Done<EventsRead>,
): void {
  const { owner, slot } = found;
  const failure = resultOf(found)!;
  const eventCount = owner.state.streams.get(slot)?.count ?? 0;
  owner.contents.loadEvents(slot, after, (error, stream) => {
    if (error && error.code !== 'corrupt') return done(error, undefined);
    const end = { eventCount, result: toBinary(ResultSchema, failure), isResultComplete: true };
    done(undefined, { page: endedPage(stream, end, after), requester: failure.requester });
  });
}

/** Reads a page of a task record. */
export function readRecord(record: RecordParts, after: number): EventsRead {
  return { page: recordPage(record, after), requester: record.requester };
}

/** Request: `u32 after | u8 wait`. Response: `u32 first | u32 count | u8 last | u8 known | requester | page`. */
const READ_EVENTS: RpcMethod<Cursor, EventsRead> = {
  name: 'ReadEvents',
  request: {
    write({ after, wait }) {
      const bytes = Buffer.alloc(5, wait ? 1 : 0);
      bytes.writeUInt32LE(after);
      return bytes;
    },
    read: (bytes) => ({ after: bytes.readUInt32LE(), wait: bytes[4] === 1 }),
  },
  response: {
    write({ page, requester }) {
      const writer = new ByteWriter(page.bytes.length + 64);
      writer.u32(page.firstNumber);
      writer.u32(page.count);
      writer.u8(page.isLast ? 1 : 0);
      writer.u8(requester === undefined ? 0 : 1);
      writer.longText(requester ?? '');
      writer.bytes(page.bytes);
      return writer.written();
    },
    read(bytes) {
      const reader = new BoundedReader('task events from another broker');
      reader.open(bytes, 0, bytes.length);
      const [firstNumber, count, isLast] = [reader.u32(), reader.u32(), reader.u8() === 1];
      const [isKnown, requester] = [reader.u8() === 1, reader.longText()];
      const page = new EventPage(firstNumber, count, isLast, bytes.subarray(reader.at));
      return { page, requester: isKnown ? requester : undefined };
    },
  },
};
