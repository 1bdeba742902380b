import { create, toBinary } from '@bufbuild/protobuf';
import { partAfter } from '../../core/shard/sealed-parts.ts';
import type { TaskStream } from '../../core/shard/task-streams.ts';
import { State } from '../../core/shard/task-table.ts';
import { isErasedAfterEnd } from '../../core/shard/unread-result.ts';
import type { TaskName } from '../../core/task-name.ts';
import type { History } from '../../history/history.ts';
import { ChurnMap } from '../../std/collections/churn-map.ts';
import type { Done } from '../../std/done.ts';
import { onValue } from '../../std/done.ts';
import { peerReader } from '../../wire/codec/bounded-reader.ts';
import { ByteWriter } from '../../wire/codec/bytes.ts';
import type { TaskRecord } from '../../wire/gen/agenthub/v1/stream_pb.ts';
import { TaskRecordSchema } from '../../wire/gen/agenthub/v1/stream_pb.ts';
import { Outcome, ResultSchema } from '../../wire/gen/agenthub/v1/task_pb.ts';
import { NO_BYTES } from '../../wire/native/frames/delivery.ts';
import {
  endedPage,
  EventPage,
  livePage,
  pageWithoutOutput,
  recordPage,
} from '../../wire/native/streams/event-page.ts';
import type { RecordParts } from '../../wire/native/streams/task-record.ts';
import { readTaskRecord } from '../../wire/native/streams/task-record.ts';
import type { SealedStore } from '../owner/offload/sealed-store.ts';
import { loadPart } from '../owner/offload/sealed-store.ts';
import type { Owner } from '../owner/owner.ts';
import { addresseeOf, fieldsOf } from '../owner/base/task-fields.ts';
import type { RpcMethod } from '../rpc/method.ts';
import type { Router, RouterOptions } from '../rpc/router.ts';
import type { ProgressFanout } from '../sessions/progress.ts';
import type { LeaseCall, LeaseClaim } from './lease-rpc.ts';
import { LeaseRpc } from './lease-rpc.ts';
import type { Cursor, EventsRead, LiveTask } from './live-events.ts';
import { LiveEvents } from './live-events.ts';
import type { EndSource, RecordReader } from './records.ts';
import { loadPendingRecord } from './records.ts';
import { loadResult } from './task-content.ts';
import type { MailboxLocator, TaskCall, TaskCallOptions, TaskResponse } from './task-rpc.ts';
import { Presence, TaskRpc } from './task-rpc.ts';
import type { Found } from './views.ts';
import { resultOf } from './views.ts';

const writer = new ByteWriter();

/**
 * Reads the committed events of any task: from its owner, or from the history after the owner has released the task.
 *
 * Readers pull one page after the other. So the owner keeps no state for them that a failover could lose, and a slow
 * reader makes nobody buffer.
 */
export class EventReader {
  private readonly history: History;
  private readonly records: RecordReader;
  private readonly sealedStore: SealedStore;
  private readonly live: LiveEvents;
  private readonly shards: RouterOptions['shards'];
  private readonly rpc: TaskRpc<Cursor, EventsRead>;
  private readonly heldRpc: LeaseRpc<Cursor, EventsRead>;
  /** The readers that wait for the same page share one call. */
  private readonly waiting = new ChurnMap<string, Done<EventsRead | undefined>[]>();

  constructor(
    router: Router,
    broker: MailboxLocator & { readonly progress: ProgressFanout },
    history: History,
    records: RecordReader,
    sealedStore: SealedStore,
  ) {
    this.sealedStore = sealedStore;
    this.live = new LiveEvents(broker.progress, router.options.clock);
    this.shards = router.options.shards;
    this.history = history;
    this.records = records;
    this.rpc = new TaskRpc(router, broker, READ_EVENTS, (call, done) => this.readLocally(call, done));
    this.heldRpc = new LeaseRpc(router, { ...READ_EVENTS, name: 'ReadHeldJournal' }, readHeldLocally);
  }

  /** Reads the page that follows the event `after`, with results, for the worker that holds the task. */
  readHeld(claim: LeaseClaim, after: number, done: Done<EventPage>, omitOutput = false): void {
    this.heldRpc.call(
      claim,
      { after, wait: false, omitOutput },
      onValue(done, ({ page }) => done(undefined, page)),
    );
  }

  /** Reads the page that follows the cursor. The result is `undefined` if no such events are stored. */
  read(task: TaskName, cursor: Cursor, done: Done<EventsRead | undefined>): void {
    const { wait, place } = cursor;
    if (!wait) return this.fetch(task, cursor, done);
    const owner = place && this.shards.owner(place.shard);
    if (owner && this.isCurrent(owner, place, cursor.after))
      return this.live.read(owner, place, cursor, (error, value) => {
        if (error) done(error, undefined);
        else if (value === 'changed') this.fetch(task, { ...cursor, wait: false }, done);
        else done(undefined, value === 'stopped' ? this.live.withoutEvents(owner, place, cursor) : value);
      });
    const key = `${cursor.after}\n${cursor.progressAtMs}\n${cursor.hasEvents}\n${task.mailbox}\n${task.id}`;
    const shared = this.waiting.get(key);
    if (shared) return void shared.push(done);
    const readers = [done];
    this.waiting.set(key, readers);
    this.fetch(task, cursor, (...outcome) => {
      this.waiting.delete(key);
      for (const reader of readers) reader(...outcome);
    });
  }

  /** Whether the task is still unfinished in that place, and its events after the cursor are in memory. */
  private isCurrent(owner: Owner, { slot, stream }: LiveTask, after: number): boolean {
    const { streams, tasks } = owner.state;
    if (!stream || streams.get(slot) !== stream) return false;
    return tasks.state[slot] !== State.dead && (after >= stream.count || stream.hasEvent(after + 1));
  }

  private fetch(
    task: TaskName,
    cursor: Cursor,
    done: Done<EventsRead | undefined>,
    { isExpected = cursor.after > 0, acceptsEnded = true }: TaskCallOptions = {},
  ): void {
    const onResponse: Done<TaskResponse<EventsRead>> = (error, response) => {
      if (error) return done(error, undefined);
      if (response.presence === Presence.here) return done(undefined, response.value);
      // Both brokers may lack the first placement rules, under which another broker has accepted the task.
      const mayBeMissed = response.presence === Presence.unknown && !response.hasRules && !isExpected;
      // A kept result migrates, while the pending record of its task stays.
      const mayBePending = response.presence === Presence.ended && response.hasRules === true && acceptsEnded;
      const asksAgain = mayBeMissed || mayBePending;
      const read = ({ record, summary }: EndSource): void => {
        if (record) this.loadRecordPage(record, cursor, done);
        else if (summary) done(undefined, readSummary(summary, cursor.after));
        else if (asksAgain) this.fetch(task, cursor, done, { isExpected: true, acceptsEnded: false });
        else done(undefined, response.value);
      };
      const outranksSummary = asksAgain || response.value?.requester !== undefined;
      this.records.chooseEnd(
        task,
        { outranksSummary, hasEvents: cursor.hasEvents === true },
        onValue(done, read),
      );
    };
    this.rpc.call(task, cursor, onResponse, { isExpected, acceptsEnded });
  }

  private readLocally(call: TaskCall<Cursor>, done: Done<TaskResponse<EventsRead>>): void {
    const found = call.find();
    if (!found || !('slot' in found) || found.owner.state.tasks.state[found.slot] === State.dead)
      return this.readEnded(call, found, done);
    const { owner, slot } = found;
    const { state } = owner;
    const { requester } = fieldsOf(state, slot);
    const task = {
      mailbox: addresseeOf(state, slot),
      id: call.id,
      requester,
      shard: owner.shard,
      slot,
      stream: state.streams.get(slot),
    };
    this.live.read(owner, task, call.argument, (error, value) => {
      if (error) done(error, undefined);
      else if (value === 'changed')
        this.readLocally({ ...call, argument: { ...call.argument, wait: false } }, done);
      // The router repeats the call if the owner has stopped.
      else if (value !== 'stopped') done(undefined, { presence: Presence.here, value });
    });
  }

  private readEnded(
    call: TaskCall<Cursor>,
    found: Found | undefined,
    done: Done<TaskResponse<EventsRead>>,
  ): void {
    const onRecord = (record: Uint8Array | undefined): void => {
      if (record)
        this.loadRecordPage(
          readTaskRecord(record),
          call.argument,
          onValue(done, (value) => done(undefined, { presence: Presence.here, value })),
        );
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

  /** Reads a page of a task record. The history may have dropped the results of sealed steps, or all sealed events. */
  private loadRecordPage(record: RecordParts, cursor: Cursor, done: Done<EventsRead>): void {
    const { sealed = [], requester } = record;
    const { after, withResults = false } = cursor;
    if (!partAfter(sealed, after)) return done(undefined, readRecord(record, cursor));
    loadPart(this.sealedStore, sealed, { after, withResults }, (error, stream) => {
      if (error && error.code !== 'corrupt') done(error, undefined);
      else if (error && withResults) this.loadRecordPage(record, { ...cursor, withResults: false }, done);
      else done(undefined, { page: endedPage(stream, record, after, withResults), requester });
    });
  }

  /** Reads what a shard still has of an ended task: a dead letter with its events, a kept result, or the outcome. */
  private readRemains(
    { mailbox, id, argument }: TaskCall<Cursor>,
    found: Found,
    done: Done<EventsRead | undefined>,
  ): void {
    const { after } = argument;
    if ('slot' in found) return readDeadLetter(found, argument, done);
    if (after > 0) return done(undefined, undefined);
    const isErased = found.kept !== undefined && isErasedAfterEnd(found.owner.state, found.kept);
    loadResult(found, (error, kept) => {
      if (error) return done(error, undefined);
      if (kept && isErased) kept.outcome = Outcome.UNSPECIFIED;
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

function readHeldLocally(
  { owner, slot, argument: { after, omitOutput } }: LeaseCall<Cursor>,
  done: Done<EventsRead>,
): void {
  const respond = (stream: TaskStream | undefined): void =>
    done(undefined, {
      page: omitOutput ? pageWithoutOutput(stream, after) : livePage(stream, after, true),
      requester: undefined,
    });
  owner.offload.contents.loadEvents(slot, after, onValue(done, respond), true);
}

/** Reads a page of a dead letter. If its events are damaged, the page has only an incomplete end. */
function readDeadLetter(
  found: Extract<Found, { slot: number }>,
  { after, withResults }: Cursor,
  done: Done<EventsRead>,
): void {
  const { owner, slot } = found;
  const failure = resultOf(found)!;
  const eventCount = owner.state.streams.get(slot)?.count ?? 0;
  const respond: Done<TaskStream | undefined> = (error, stream) => {
    if (error && error.code !== 'corrupt') return done(error, undefined);
    const end = { eventCount, result: toBinary(ResultSchema, failure), isResultComplete: true };
    done(undefined, { page: endedPage(stream, end, after, withResults), requester: failure.requester });
  };
  owner.offload.contents.loadEvents(slot, after, respond, withResults);
}

/** Reads the end of a task from its summary. An end has no size, so a reader could take a truncated result for the whole. */
function readSummary(summary: TaskRecord, after: number): EventsRead {
  const { result, resultBytes } = summary;
  const isTruncated = result !== undefined && !result.payloadRef && result.payload.length < resultBytes;
  const told = isTruncated
    ? { ...summary, result: { ...result, payload: NO_BYTES, contentType: '' } }
    : summary;
  return readRecord(readTaskRecord(toBinary(TaskRecordSchema, told)), { after });
}

/** Reads a page of a task record, after its sealed events. */
function readRecord(record: RecordParts, { after, withResults }: Omit<Cursor, 'wait'>): EventsRead {
  return { page: recordPage(record, after, withResults), requester: record.requester };
}

/**
 * Request: `u32 after | u8 mode` (1: wait, 2: with results, 3: without output), and `f64 progressAtMs` if the reader asks for
 * progress.
 * Response: `u32 first | u32 count | u8 last | u8 known | requester | page`.
 */
const READ_EVENTS: RpcMethod<Cursor, EventsRead> = {
  name: 'ReadEvents',
  request: {
    write({ after, wait, progressAtMs, withResults, omitOutput }) {
      const bytes = Buffer.alloc(
        progressAtMs === undefined ? 5 : 13,
        wait ? 1 : withResults ? 2 : omitOutput ? 3 : 0,
      );
      bytes.writeUInt32LE(after);
      if (progressAtMs !== undefined) bytes.writeDoubleLE(progressAtMs, 5);
      return bytes;
    },
    read: (bytes) => ({
      after: bytes.readUInt32LE(),
      wait: bytes[4] === 1,
      withResults: bytes[4] === 2,
      omitOutput: bytes[4] === 3,
      progressAtMs: bytes.length < 13 ? undefined : bytes.readDoubleLE(5),
    }),
  },
  response: {
    write({ page, requester }) {
      writer.u32(page.firstNumber);
      writer.u32(page.count);
      writer.u8(page.isLast ? 1 : 0);
      writer.u8(requester === undefined ? 0 : 1);
      writer.longText(requester ?? '');
      writer.bytes(page.bytes);
      return writer.take();
    },
    read(bytes) {
      const reader = peerReader('task events', bytes);
      const [firstNumber, count, isLast] = [reader.u32(), reader.u32(), reader.u8() === 1];
      const [isKnown, requester] = [reader.u8() === 1, reader.longText()];
      const page = new EventPage(firstNumber, count, isLast, bytes.subarray(reader.at));
      return { page, requester: isKnown ? requester : undefined };
    },
  },
};
