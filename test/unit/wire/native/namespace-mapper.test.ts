import type { DescMessage } from '@bufbuild/protobuf';
import { create, fromBinary, ScalarType, toBinary } from '@bufbuild/protobuf';
import { describe, expect, test } from '@jest/globals';
import { qualified } from '../../../../src/core/namespace.ts';
import { HubError } from '../../../../src/std/errors.ts';
import { ByteWriter } from '../../../../src/wire/codec/bytes.ts';
import { Admin, ListMailboxesResponseSchema } from '../../../../src/wire/gen/agenthub/v1/admin_pb.ts';
import {
  Broker,
  GetTaskRequestSchema,
  GetTaskResponseSchema,
} from '../../../../src/wire/gen/agenthub/v1/broker_pb.ts';
import { Registry } from '../../../../src/wire/gen/agenthub/v1/registry_pb.ts';
import { ResultSchema, TaskSchema } from '../../../../src/wire/gen/agenthub/v1/task_pb.ts';
import { TaskMessageSchema } from '../../../../src/wire/gen/eventbus/eventbus_pb.ts';
import { MAPPED_FIELDS, NamespaceMapper } from '../../../../src/wire/native/namespace-mapper.ts';
import fc from '../../../support/fast-check.ts';

const acme = NamespaceMapper.of('acme');
const plain = NamespaceMapper.of('');

/**
 * All string fields that contain no names. A new field must be listed here or in `MAPPED_FIELDS`, so that no name leaks
 * between namespaces by omission.
 */
const OTHER_TEXTS = `
AgentRange.prefix AgentView.session_id AgentView.client AgentView.types AgentView.peer AssignedId.id BrokerView.id
BrokerView.address BrokerView.pool BrokerView.version CancelCall.task_id CancelCall.reason CancelTaskRequest.task_id
GetTaskTreeRequest.task_id TreeTask.id TreeTask.type WaitStep.task_id TaskParent.mailbox TaskParent.id
TaskParent.root_mailbox TaskParent.root_id TreeNode.mailbox TreeNode.id TreeNode.type StepEstimate.id
CancelTaskRequest.reason Completed.content_type Completed.headers DescribeClusterResponse.log
DescribeClusterResponse.broker Failed.error Failed.content_type GetTaskRequest.task_id GoAway.reason GoAway.address
Hello.session_id Hello.client ImportedTask.mailbox ImportedTask.result_id ImportedTask.session_id
ImportedTask.dead_reason ImportedTask.dead_error Attach.types ListAgentsRequest.prefix ListAgentsRequest.page_token
ListAgentsResponse.next_page_token ListMailboxesRequest.prefix ListMailboxesRequest.page_token
ListMailboxesResponse.next_page_token ListMailboxesResponse.missing_pools ListTasksRequest.type
ListTasksRequest.page_token ListTasksResponse.next_page_token ListTasksResponse.missing_pools
LocateResponse.pool LocateResponse.broker LocateResponse.address LostBroker.id MailboxPart.broker MailboxPart.address
NatsProblem.server NatsProblem.problem
MoveShardRequest.broker MoveShardResponse.broker Placement.default_pool PlacementRule.pool PlacementRule.agents
PlacementRule.region PlacementRule.task_types Pool.name Progress.task_id Progress.message Progress.content_type
ProgressUpdate.message ProgressUpdate.content_type PurgeMailboxRequest.task_ids ReplayDeadLettersRequest.task_ids
Refusal.field Refusal.limit Repeat.cron Repeat.time_zone Result.task_id Result.type Result.content_type Result.headers Result.context_id
SetPlacementRequest.default_pool ShardView.owner ShardView.assigned ShardView.pool ShardView.pinned UnpinShardResponse.broker StatsResponse.broker
StatsResponse.version Task.id Task.type Task.content_type Task.headers Task.context_id TaskView.id TaskView.type
TaskView.session_id TaskView.dead_reason TaskWait.broker Welcome.session_id Welcome.broker Welcome.own_requester Welcome.version Welcome.namespace
TaskEvent.id TaskEvent.type AttemptFailure.executor AttemptFailure.stack
WatchTasksRequest.types WatchTasksRequest.after WatchTasksResponse.next
Released.outage Released.held TaskHold.reason Failed.stack TaskView.dead_stack ImportedTask.dead_executor ImportedTask.dead_stack
Content.text Content.json Content.content_type Input.id AttemptStarted.executor ReadEventsRequest.task_id
SendInputRequest.task_id SendInputRequest.input_id SearchTasksRequest.type SearchTasksRequest.context_id
SearchTasksRequest.headers SearchTasksRequest.id_prefix SearchTasksRequest.text SearchTasksRequest.page_token
SearchTasksResponse.next_page_token GetCostRequest.fairness_key GetCostRequest.page_token
GetCostResponse.next_page_token CostGroup.fairness_key CostGap.cause
ListTasksRequest.context_id Card.a2a_card
Task.serial_key Task.fairness_key Task.affinity_key TaskView.serial_key TaskView.fairness_key TaskWait.blocked_by TaskWait.throttled_key TaskWait.set_aside ListTasksRequest.serial_key
Card.description Card.examples Card.tags Card.input_schema Card.output_schema ListCardsRequest.prefix
ListCardsRequest.page_token ListCardsResponse.next_page_token ListCardsResponse.missing_pools
LimitUsage.limit ListMailboxesRequest.contains ListTasksRequest.dead_letter_group PurgeMailboxRequest.group
ReplayDeadLettersRequest.group TreeNode.key TreeTask.key TaskParent.key FormerRoot.mailbox
FormerRoot.id ListTasksRequest.fairness_key CancelTasksRequest.fairness_key CancelTasksRequest.reason
MailboxView.limits Throttle.mailboxes Throttle.limits SetThrottleRequest.mailboxes SetThrottleRequest.limits
RemoveThrottleRequest.mailboxes PayloadRef.id
ExportBackupRequest.page_token ExportBackupResponse.next_page_token BackupItem.task_token_keys BackupItem.webhook_keys
BackupItem.controls BackupItem.card BackupItem.damage PayloadPart.mailbox ExportBackupResponse.cluster_id InitialRestore.source
Content.step Input.name Suspension.step Suspension.schema Suspension.input_name StepPart.step Step.id Step.name Step.key
StepError.type StepError.message Question.step Question.schema Question.input_name SubtaskQuestion.mailbox
SubtaskQuestion.task_id Wait.step Wait.input_name ReadJournalRequest.task_id HeldLease.session_id ReserveCostRequest.step
Question.answerers WaitOpened.answerers Suspension.answerers GetTaskRequest.answerers Input.answered_by Input.on_behalf_of
SendInputRequest.on_behalf_of InputSender.name InputSender.groups
WakeTaskRequest.task_id SendInputRequest.name Throttle.warnings Placement.warnings
EraseTasksRequest.context_id TaskSelector.id HeaderSelector.name HeaderSelector.value GetErasureRequest.id Erasure.id
BackupItem.cluster_id UnfinishedErasure.id UnfinishedErasure.namespace RestoreBackupResponse.warnings Erasure.out_of_reach
Erasure.requested_by Erasure.warnings StoreLoss.id StoreLoss.kind StoreLoss.message
JournalHeader.key_namespace Suspended.ended_waits Idle.waits Idle.subtasks ScopePosition.scope ChunkCount.step StepError.fields JournalEntry.withdraw_wait HandOver.id
WaitOpened.id WaitOpened.schema WaitOpened.input_name WaitEnded.id ReplayWarning.kind ReplayWarning.message ReplayPlan.discard
ReplayPlan.confirmation ReplayDeadLettersResponse.unconfirmed_reason ReplayDeadLettersResponse.unraised_reason
ReplayDeadLettersResponse.warning TaskView.rerun_id RerunTaskRequest.task_id RerunTaskRequest.new_id RerunTaskResponse.id
RunScheduleRequest.task_id RunScheduleResponse.id TaskView.unfinished_run
GetTaskResponse.answer_refusal Failed.public_error Result.public_error StepError.public_error TaskView.dead_public_error ImportedTask.dead_public_error
ReplayFromStepRequest.task_ids ReplayFromStepRequest.group ReplayFromStepRequest.step ReplayFromStepRequest.confirmations
StepReplay.task_id StepReplay.cautions StepReplay.confirmation RepeatedCall.id RepeatedCall.name RepeatedCall.key SkippedReplay.task_id
`;

describe('mapping of messages', () => {
  test('every string field is either mapped or listed as containing no names', () => {
    const unknown: string[] = [];
    const others = new Set(OTHER_TEXTS.trim().split(/\s+/));
    for (const message of messagesOf([Broker, Admin, Registry])) {
      for (const field of message.fields) {
        const isText =
          (field.fieldKind === 'scalar' && field.scalar === ScalarType.STRING) ||
          (field.fieldKind === 'list' && field.listKind === 'scalar' && field.scalar === ScalarType.STRING) ||
          (field.fieldKind === 'map' && field.mapKind === 'scalar');
        if (!isText || MAPPED_FIELDS[message.typeName]?.[field.name]) continue;
        const name = `${message.name}.${field.name}`;
        if (!others.has(name)) unknown.push(name);
      }
    }
    expect(unknown).toEqual([]);
  });

  test('a request is qualified, and a response is unqualified in a copy', () => {
    const request = acme.qualifyMessage(create(GetTaskRequestSchema, { taskId: 'a', mailbox: 'type:ocr' }));
    expect(request.mailbox).toBe(qualified('acme', 'type:ocr'));
    const answer = create(GetTaskResponseSchema, {
      task: {
        id: 'a',
        mailbox: qualified('acme', 'type:ocr'),
        requester: qualified('acme', 'planner'),
        deadError: `the mailbox ${qualified('acme', 'x')} is gone`,
        progress: { to: qualified('acme', 'type:ocr'), executor: qualified('acme', 'w') },
        task: { to: qualified('acme', 'type:ocr'), requester: qualified('acme', 'planner') },
      },
    });
    const before = toBinary(GetTaskResponseSchema, answer);
    const { task } = acme.unqualifyMessage(answer);
    expect(task).toMatchObject({
      mailbox: 'type:ocr',
      requester: 'planner',
      deadError: 'the mailbox x is gone',
    });
    expect([task?.progress?.to, task?.progress?.executor]).toEqual(['type:ocr', 'w']);
    expect([task?.task?.to, task?.task?.requester]).toEqual(['type:ocr', 'planner']);
    expect(toBinary(GetTaskResponseSchema, answer)).toEqual(before);
  });

  test('a request with a qualified name is refused in every namespace', () => {
    for (const names of [plain, acme, NamespaceMapper.of('other-one')]) {
      const mailbox = qualified('acme', 'planner');
      expect(() => names.qualifyMessage(create(GetTaskRequestSchema, { mailbox }))).toThrow('mailbox');
      expect(() => names.qualify(mailbox, 'mailbox')).toThrow('control characters');
    }
  });

  test('a response with a name of another namespace is refused', () => {
    const answer = create(ListMailboxesResponseSchema, {
      mailboxes: [{ mailbox: 'planner' }, { mailbox: qualified('acme', 'planner') }],
    });
    for (const names of [plain, NamespaceMapper.of('globex')])
      expect(() => names.unqualifyMessage(answer)).toThrow('another namespace');
    expect(
      acme.unqualifyMessage(create(ListMailboxesResponseSchema, { mailboxes: [answer.mailboxes[1]!] }))
        .mailboxes,
    ).toEqual([expect.objectContaining({ mailbox: 'planner' })]);
  });
});

test('the mapping covers every message type of the native services', () => {
  for (const schema of messagesOf([Broker, Admin, Registry]))
    expect(acme.unqualifyMessage(create(schema))).toEqual(create(schema));
});

test.each([plain, acme])('an unknown message type is refused in the namespace "$namespace"', (names) => {
  const message = create(TaskMessageSchema, { responderAgentId: 'planner' });
  expect(() => names.qualifyMessage(message)).toThrow('does not know the message type eventbus.TaskMessage');
  expect(() => names.unqualifyMessage(message)).toThrow(
    'does not know the message type eventbus.TaskMessage',
  );
});

describe('mapping of serialized tasks', () => {
  const names = fc.constantFrom('planner', 'type:ocr', 'plänner@eu', '*', 'a:b');
  const agents = fc.constantFrom('', 'planner', 'é');

  test('qualifying and unqualifying a task restores it', () => {
    fc.assert(
      fc.property(names, agents, fc.string(), fc.uint8Array(), (to, requester, id, payload) => {
        const task = create(TaskSchema, { to, requester, id, payload, headers: { a: 'b' }, priority: 3 });
        const bytes = Buffer.concat([Buffer.from('xx'), toBinary(TaskSchema, task)]);
        const writer = new ByteWriter();
        acme.qualifyTask(bytes, 2, bytes.length, writer);
        const inside = writer.take();
        const entered = fromBinary(TaskSchema, inside);
        expect(entered.to).toBe(qualified('acme', to));
        expect(entered.requester).toBe(requester === '' ? '' : qualified('acme', requester));
        const left = fromBinary(TaskSchema, acme.unqualifyBody(inside, 0, inside.length, false));
        expect(left).toEqual(task);
      }),
    );
  });

  test('the last occurrence of a repeated name counts, as in protobuf', () => {
    const bytes = Buffer.concat([
      toBinary(TaskSchema, create(TaskSchema, { to: 'first' })),
      toBinary(TaskSchema, create(TaskSchema, { to: 'last' })),
    ]);
    const writer = new ByteWriter();
    acme.qualifyTask(bytes, 0, bytes.length, writer);
    expect(fromBinary(TaskSchema, writer.take()).to).toBe(qualified('acme', 'last'));
  });

  test.each([qualified('globex', 'planner'), qualified('acme', 'planner'), 'reply:planner', 'a\u0000'])(
    'a task addressed to %j is refused',
    (to) => {
      const bytes = toBinary(TaskSchema, create(TaskSchema, { to }));
      expect(() => acme.qualifyTask(bytes, 0, bytes.length, new ByteWriter())).toThrow(HubError);
    },
  );
});

test('a serialized result is unqualified', () => {
  const result = create(ResultSchema, {
    taskId: 'a',
    to: qualified('acme', 'type:ocr'),
    requester: qualified('acme', 'planner'),
    executor: qualified('acme', 'worker'),
    error: `${qualified('acme', 'worker')} has failed`,
    payload: Buffer.from('p'),
  });
  const bytes = toBinary(ResultSchema, result);
  const left = fromBinary(ResultSchema, acme.unqualifyBody(bytes, 0, bytes.length, true));
  expect(left).toMatchObject({
    taskId: 'a',
    to: 'type:ocr',
    requester: 'planner',
    executor: 'worker',
    error: 'worker has failed',
  });
});

test('an error message is unqualified', () => {
  const error = new HubError('exhausted', `the mailbox ${qualified('acme', 'type:ocr')} is full`, {
    limit: 'limits.mailboxDepth',
    retryAfterMs: 1000,
  });
  expect(acme.error(error)).toMatchObject({
    message: 'the mailbox type:ocr is full',
    limit: 'limits.mailboxDepth',
    retryAfterMs: 1000,
  });
});

/** All message types that these services use, including nested ones. */
function messagesOf(
  services: readonly { readonly methods: readonly { input: DescMessage; output: DescMessage }[] }[],
) {
  const found = new Set<DescMessage>();
  const add = (message: DescMessage): void => {
    if (found.has(message) || message.typeName.startsWith('google.')) return;
    found.add(message);
    for (const field of message.fields) {
      if (field.fieldKind === 'message') add(field.message);
      if (field.fieldKind === 'list' && field.listKind === 'message') add(field.message);
    }
  };
  for (const { methods } of services) for (const { input, output } of methods) [input, output].forEach(add);
  return found;
}
