import type { DescMessage, Message } from '@bufbuild/protobuf';
import { clone } from '@bufbuild/protobuf';
import { reflect } from '@bufbuild/protobuf/reflect';
import type { ReflectMessage } from '@bufbuild/protobuf/reflect';
import { bareName, DEFAULT_NAMESPACE, isIn, NAMESPACE_MARK, qualified } from '../../core/namespace.ts';
import { checkAgentId } from '../../core/mailbox-name.ts';
import { HubError, toHubError } from '../../std/errors.ts';
import { asBuffer, ByteWriter, textOf } from '../codec/bytes.ts';
import { checkAddress, CheckedText } from './tasks/task-scan.ts';
import { file_agenthub_v1_admin } from '../gen/agenthub/v1/admin_pb.ts';
import { file_agenthub_v1_broker } from '../gen/agenthub/v1/broker_pb.ts';
import { file_agenthub_v1_registry } from '../gen/agenthub/v1/registry_pb.ts';
import { file_agenthub_v1_session } from '../gen/agenthub/v1/session_pb.ts';
import { file_agenthub_v1_stream } from '../gen/agenthub/v1/stream_pb.ts';
import { file_agenthub_v1_task } from '../gen/agenthub/v1/task_pb.ts';
import { Scanner } from '../codec/scanner.ts';
import { TextCache } from '../codec/text-cache.ts';

/**
 * The string fields that contain qualified names inside the cluster. A `name` is an agent or a mailbox; `words` is a
 * message in which the broker may mention such names.
 */
export const MAPPED_FIELDS: Readonly<Record<string, Readonly<Record<string, 'name' | 'words'>>>> = {
  'agenthub.v1.MailboxView': { mailbox: 'name' },
  'agenthub.v1.AgentView': { agent: 'name', mailbox: 'name' },
  'agenthub.v1.ReplayDeadLettersRequest': { mailbox: 'name' },
  'agenthub.v1.ReplayFromStepRequest': { mailbox: 'name' },
  'agenthub.v1.SkippedReplay': { reason: 'words' },
  'agenthub.v1.PurgeMailboxRequest': { mailbox: 'name' },
  'agenthub.v1.CancelTasksRequest': { mailbox: 'name' },
  'agenthub.v1.TaskSelector': { mailbox: 'name' },
  'agenthub.v1.Erasure': { waiting_for: 'words' },
  'agenthub.v1.PauseMailboxRequest': { mailbox: 'name' },
  'agenthub.v1.ResumeMailboxRequest': { mailbox: 'name' },
  'agenthub.v1.TaskView': { mailbox: 'name', requester: 'name', executor: 'name', dead_error: 'words' },
  'agenthub.v1.GetTaskRequest': { mailbox: 'name' },
  'agenthub.v1.GetTaskTreeRequest': { mailbox: 'name' },
  'agenthub.v1.TreeTask': { mailbox: 'name' },
  'agenthub.v1.WaitStep': { mailbox: 'name' },
  'agenthub.v1.CancelTaskRequest': { mailbox: 'name' },
  'agenthub.v1.ListTasksRequest': { mailbox: 'name', requester: 'name' },
  'agenthub.v1.WatchTasksRequest': { mailbox: 'name' },
  'agenthub.v1.TaskEvent': { mailbox: 'name', requester: 'name', executor: 'name', error: 'words' },
  'agenthub.v1.ReadEventsRequest': { mailbox: 'name' },
  'agenthub.v1.ReadJournalRequest': { mailbox: 'name' },
  'agenthub.v1.ReserveCostRequest': { mailbox: 'name' },
  'agenthub.v1.ReadWaitEndsRequest': { mailbox: 'name' },
  'agenthub.v1.WakeTaskRequest': { mailbox: 'name' },
  'agenthub.v1.RunScheduleRequest': { mailbox: 'name' },
  'agenthub.v1.RerunTaskRequest': { mailbox: 'name' },
  'agenthub.v1.RerunTaskResponse': { mailbox: 'name' },
  'agenthub.v1.SendInputRequest': { mailbox: 'name' },
  'agenthub.v1.SearchTasksRequest': { mailbox: 'name', requester: 'name', executor: 'name' },
  'agenthub.v1.GetCostRequest': { mailbox: 'name', requester: 'name' },
  'agenthub.v1.CostGroup': { mailbox: 'name' },
  'agenthub.v1.LocateRequest': { mailbox: 'name' },
  'agenthub.v1.CardView': { mailbox: 'name' },
  'agenthub.v1.PutCardRequest': { mailbox: 'name' },
  'agenthub.v1.GetCardRequest': { mailbox: 'name' },
  'agenthub.v1.DeleteCardRequest': { mailbox: 'name' },
  'agenthub.v1.MailboxPart': { mailbox: 'name' },
  'agenthub.v1.TaskWait': { mailbox: 'name', error: 'words' },
  'agenthub.v1.AttemptFailure': { error: 'words' },
  'agenthub.v1.Refusal': { message: 'words' },
  'agenthub.v1.Attach': { mailbox: 'name', agent: 'name' },
  'agenthub.v1.PartitionSuggestion': { mailbox: 'name' },
  'agenthub.v1.CancelCall': { mailbox: 'name' },
  'agenthub.v1.Abort': { reason: 'words' },
  'agenthub.v1.Task': { to: 'name', requester: 'name' },
  'agenthub.v1.Result': { to: 'name', requester: 'name', executor: 'name', error: 'words' },
  'agenthub.v1.Progress': { to: 'name', requester: 'name', executor: 'name' },
};

/**
 * The message types that have no such field. A type that is in neither list is refused, so that a new message can't
 * bypass the mapping.
 */
const WITHOUT_NAMES: ReadonlySet<string> = new Set(
  `AgentRange AssignedId Attached BrokerView CancelAnswer CancelTaskResponse ClientFrame Completed Delivery
  DescribeClusterRequest DescribeClusterResponse Detach DrainRequest DrainResponse Extend Failed
  GetPlacementRequest GetPlacementResponse GetTaskResponse GoAway Heartbeat Hello ImportTasksRequest
  ImportTasksResponse ImportedTask InFlight Latency Limits ListAgentsRequest ListAgentsResponse
  ListMailboxesRequest ListMailboxesResponse ListShardsRequest ListShardsResponse ListTasksResponse
  LocateResponse LostBroker MoveShardRequest MoveShardResponse NatsProblem Placement PlacementRule Pool ProgressUpdate Publish
  PublishAck PublishRequest PublishResponse PurgeMailboxResponse Recipients Released Repeat
  CancelTasksResponse FormerRoot
  ReplayDeadLettersResponse ServerFrame SetPlacementRequest SetPlacementResponse Settle SettleAck Settlement
  ShardView StatsRequest StatsResponse UnpinShardRequest UnpinShardResponse WatchTasksResponse Welcome Window
  AttemptStarted Content Continuation Ended HistoryGap Input Question ReadEventsResponse SearchTasksResponse
  ReadEventStreamsRequest ReadEventStreamsResponse ReaderPage ReaderEnd
  SendInputResponse StreamEvent Suspension TaskRecord TaskRecords Write WriteAck WriteBatch
  ListThrottlesRequest ListThrottlesResponse PauseMailboxResponse RemoveThrottleRequest RemoveThrottleResponse
  BackupItem ExportBackupRequest ExportBackupResponse RestoreBackupRequest RestoreBackupResponse PayloadPart InitialRestore
  UnfinishedErasure
  ExportPayloadRequest ExportPayloadResponse ImportPayloadRequest ImportPayloadResponse
  LimitUsage GetTaskTreeResponse TaskParent TreeLedger TreeNode EndedRoot EarlierNode RoutedInput PayloadRef
  Step StepError StepPart Wait SubtaskQuestion SubtaskQuestionClosed OpenSubtaskQuestion JournalStart JournalSummary
  CostAccount DeliveryCost StepEstimate RunningCost GetCostResponse CostSum CostGap
  EarlyInput HeldLease ReadJournalResponse ReserveCostResponse WakeTaskResponse RunScheduleResponse
  JournalHeader JournalEntry HandOver WaitOpened WaitEnded WaitSummary Idle Suspended ScopePosition ReplayWarning ReplayPlan
  StoreLoss ReadWaitEndsResponse TaskHold OmittedOutput ChunkCount
  ReplayFromStepResponse StepReplay RepeatedCall
  SealedEvents SealedPart SealedInputId InputSender
  EraseTasksRequest EraseTasksResponse HeaderSelector GetErasureRequest GetErasureResponse ListErasuresRequest
  ListErasuresResponse
  ResumeMailboxResponse SetThrottleRequest SetThrottleResponse Throttle
  Card DeleteCardResponse GetCardResponse ListCardsRequest ListCardsResponse PutCardResponse`.split(/\s+/),
);

const FILES = [
  file_agenthub_v1_admin,
  file_agenthub_v1_broker,
  file_agenthub_v1_registry,
  file_agenthub_v1_session,
  file_agenthub_v1_stream,
  file_agenthub_v1_task,
];
const SCHEMAS = new Map<string, DescMessage>(
  FILES.flatMap(({ messages }) => messages.map((schema) => [schema.typeName, schema])),
);

/** The field numbers of names in serialized messages. */
const TASK_NAMES: ReadonlySet<number> = new Set([2, 4]);
const RESULT_NAMES: ReadonlySet<number> = new Set([2, 4, 6]);
const TO = 2;
const REQUESTER = 4;
/** A field of `Result`. */
const ERROR = 9;

/**
 * The only place where names are qualified with their namespace, and unqualified again.
 *
 * Incoming names must be unqualified, so no caller can address another namespace. Outgoing names are always
 * unqualified. Names in the default namespace don't change.
 */
export class NamespaceMapper {
  private static readonly defaultMapper = new NamespaceMapper(DEFAULT_NAMESPACE);
  // Shared by all namespaces, of which there may be thousands.
  private static readonly scanner = new Scanner();
  private static readonly writer = new ByteWriter(1024);
  private static readonly known = new TextCache(65_536);
  private static readonly addresses = new CheckedText('task.to', checkAddress, NamespaceMapper.known);
  private static readonly requesters = new CheckedText('task.requester', checkAgentId, NamespaceMapper.known);
  /** '' is the default namespace. */
  readonly namespace: string;
  private readonly prefix: string;

  private constructor(namespace: string) {
    this.namespace = namespace;
    this.prefix = namespace + NAMESPACE_MARK;
  }

  /** The mapper for a namespace. */
  static of(namespace: string): NamespaceMapper {
    return namespace === DEFAULT_NAMESPACE ? NamespaceMapper.defaultMapper : new NamespaceMapper(namespace);
  }

  get isDefault(): boolean {
    return this === NamespaceMapper.defaultMapper;
  }

  /**
   * Adds the namespace to a name.
   *
   * @throws HubError `invalid`, naming `field`, if `name` already includes a namespace.
   */
  qualify(name: string, field: string): string {
    if (name.includes(NAMESPACE_MARK)) {
      throw new HubError('invalid', `${field}: must be Unicode text without control characters`, { field });
    }
    return name === '' ? name : qualified(this.namespace, name);
  }

  /** Removes this namespace from a name. */
  unqualify(name: string): string {
    return !this.isDefault && isIn(this.namespace, name) ? bareName(name) : name;
  }

  /** Removes this namespace from all names in a message of the broker. */
  unqualifyText(text: string): string {
    return this.isDefault ? text : text.replaceAll(this.prefix, '');
  }

  /** Converts `thrown` to a HubError whose message has no qualified names. */
  error(thrown: unknown): HubError {
    const error = toHubError(thrown);
    if (this.isDefault || !error.message.includes(this.prefix)) return error;
    return new HubError(error.code, this.unqualifyText(error.message), error);
  }

  /** Calls `handle` with a qualified request, and unqualifies its response or error. */
  async call<Request extends Message, Response extends Message>(
    request: Request,
    handle: (qualified: Request) => Response | Promise<Response>,
  ): Promise<Response> {
    try {
      return this.unqualifyMessage(await handle(this.qualifyMessage(request)));
    } catch (error) {
      throw this.error(error);
    }
  }

  /**
   * Qualifies the names in a request or a frame, in place.
   *
   * @throws HubError like {@link qualify}, or `internal` for an unknown message type.
   */
  qualifyMessage<T extends Message>(message: T): T {
    change(message, 'name', (name, field) => this.qualify(name, field));
    return message;
  }

  /**
   * Unqualifies the names in a response or a frame. Returns a copy, except in the default namespace.
   *
   * @throws HubError `internal` for an unknown message type, or if the message has a name of another namespace.
   */
  unqualifyMessage<T extends Message>(message: T): T {
    // Copied, because parts of the message may be stored elsewhere.
    const copy = this.isDefault ? message : (clone(schemaOf(message), message) as T);
    change(copy, 'name', (name) => this.checkUnqualified(this.unqualify(name)));
    if (!this.isDefault) change(copy, 'words', (text) => this.unqualifyText(text));
    return copy;
  }

  /**
   * Writes the serialized `agenthub.v1.Task` in `bytes[start, end)` with qualified names.
   *
   * @throws HubError `invalid`, naming the field, if a name is invalid or the message is malformed.
   */
  qualifyTask(bytes: Uint8Array, start: number, end: number, writer: ByteWriter): void {
    const { scanner, addresses, requesters } = NamespaceMapper;
    let to: string | undefined;
    let requester: string | undefined;
    let rest = start;
    scanner.open(bytes, start, end);
    for (let at = start; scanner.next(); at = scanner.at) {
      if (!TASK_NAMES.has(scanner.field)) continue;
      writer.bytes(bytes, rest, at);
      rest = scanner.at;
      const isTo = scanner.field === TO;
      scanner.expectBytes(isTo ? 'task.to' : 'task.requester');
      const text = isTo ? addresses : requesters;
      if (scanner.stop > scanner.start) text.set(bytes, scanner.start, scanner.stop);
      const name = scanner.stop > scanner.start ? qualified(this.namespace, text.text) : '';
      if (isTo) to = name;
      else requester = name;
    }
    writer.bytes(bytes, rest, end);
    if (to !== undefined) field(writer, TO, to);
    if (requester !== undefined) field(writer, REQUESTER, requester);
  }

  /**
   * Returns the serialized `Task` or `Result` in `bytes[start, end)` with unqualified names. The bytes are valid until
   * the next call on any mapper.
   */
  unqualifyBody(bytes: Uint8Array, start: number, end: number, isResult: boolean): Buffer {
    const { scanner, writer, known } = NamespaceMapper;
    const names = isResult ? RESULT_NAMES : TASK_NAMES;
    writer.clear();
    let rest = start;
    scanner.open(bytes, start, end);
    for (let at = start; scanner.next(); at = scanner.at) {
      const isName = names.has(scanner.field);
      if (!isName && !(isResult && scanner.field === ERROR)) continue;
      writer.bytes(bytes, rest, at);
      rest = scanner.at;
      const text = isName
        ? known.get(bytes, scanner.start, scanner.stop)
        : textOf(asBuffer(bytes), scanner.start, scanner.stop);
      field(writer, scanner.field, isName ? this.unqualify(text) : this.unqualifyText(text));
    }
    writer.bytes(bytes, rest, end);
    return writer.written();
  }

  private checkUnqualified(name: string): string {
    if (!name.includes(NAMESPACE_MARK)) return name;
    throw new HubError('internal', 'the response contains a name of another namespace; please report this');
  }
}

function field(writer: ByteWriter, number: number, text: string): void {
  writer.u8((number << 3) | 2);
  writer.string(text);
}

function schemaOf({ $typeName }: Message): DescMessage {
  const schema = SCHEMAS.get($typeName);
  if (!schema) throw unknownType($typeName);
  return schema;
}

function unknownType(typeName: string): HubError {
  return new HubError('internal', `the namespace mapping does not know the message type ${typeName}`);
}

/** Transforms all fields of one kind in a message and its nested messages. */
function change(
  message: Message,
  kind: 'name' | 'words',
  changed: (text: string, field: string) => string,
): void {
  changeIn(reflect(schemaOf(message), message), kind, changed);
}

function changeIn(
  message: ReflectMessage,
  kind: 'name' | 'words',
  changed: (text: string, field: string) => string,
): void {
  const { typeName, name } = message.desc;
  const texts = MAPPED_FIELDS[typeName];
  if (!texts && !WITHOUT_NAMES.has(name)) throw unknownType(typeName);
  for (const one of message.fields) {
    if (one.fieldKind === 'message') {
      if (message.isSet(one)) changeIn(message.get(one), kind, changed);
    } else if (one.fieldKind === 'list' && one.listKind === 'message') {
      for (const item of message.get(one)) changeIn(item as ReflectMessage, kind, changed);
    } else if (texts?.[one.name] === kind && one.fieldKind === 'scalar') {
      const text = message.get(one) as string;
      const other = text === '' ? text : changed(text, one.name);
      if (other !== text) message.set(one, other);
    }
  }
}
