import { Role, TaskState } from '../../../../../src/wire/gen/compat/a2a_pb.ts';
import { AgentHub } from '../../../../../src/wire/gen/compat/agenthub_pb.ts';
import { EventBus, TaskStatus } from '../../../../../src/wire/gen/eventbus/eventbus_pb.ts';
import { textPart } from '../../../../support/clients/agenthub.ts';
import { ENDINGS, STATES } from '../life.ts';
import type { Aim, Operation } from '../operation.ts';
import { answering, rpc } from './rows.ts';

const { method: bus } = EventBus;
const { method: hub } = AgentHub;

const named = ({ task }: Aim): RegExp => new RegExp(`"${task.id}"`);
const report = ({ task }: Aim) => ({ taskId: task.id, executorAgentId: task.mailbox });
const fromWorker = ({ task }: Aim) => ({ routing: { fromAgentId: task.mailbox } });
const message = (from: string, to: string, taskId: string) => ({
  message: { messageId: 'm', taskId, role: Role.USER, content: [textPart('yes')] },
  routing: { fromAgentId: from, toAgentId: to },
});
const asWorker = { toAgent: true, leases: true, on: ['resumed'], shows: 'payload', endsAt: named } as const;
const results = {
  follows: 'mailbox',
  replies: true,
  on: ENDINGS,
  shows: 'result permanent exception',
} as const;

/** The event bus, and the service of the Go AgentHub. */
export const GO_SERVICES: readonly Operation[] = [
  rpc(
    bus.publishTask,
    'beRequester',
    ({ task }) => ({
      task: {
        taskId: 'new',
        taskType: 'job',
        requesterAgentId: task.requester,
        responderAgentId: task.mailbox,
      },
    }),
    { toAgent: true, changes: 'mailbox' },
  ),
  rpc(
    bus.publishTaskResult,
    'work',
    (aim) => ({ result: { ...report(aim), status: TaskStatus.COMPLETED } }),
    {
      toAgent: true,
      changes: 'task',
    },
  ),
  rpc(bus.publishTaskProgress, 'work', (aim) => ({ progress: { ...report(aim), progressPercentage: 99 } }), {
    toAgent: true,
    on: ['running'],
    changes: 'task',
  }),
  rpc(bus.subscribeToTasks, 'work', ({ task }) => ({ agentId: task.mailbox }), asWorker),
  rpc(
    bus.subscribeToTaskResults,
    'beRequester',
    ({ task }) => ({ requesterAgentId: task.requester, taskIds: [task.id] }),
    {
      ...results,
      endsAt: named,
    },
  ),
  rpc(bus.subscribeToTaskProgress, 'beRequester', ({ task }) => ({ requesterAgentId: task.requester }), {
    follows: 'mailbox',
    replies: true,
    on: ['running'],
    shows: 'progress',
    endsAt: named,
  }),

  rpc(hub.publishMessage, 'beRequester', ({ task }) => message(task.requester, task.mailbox, 'new'), {
    changes: 'mailbox',
  }),
  ...answering((right, options) =>
    rpc(
      hub.publishMessage,
      right,
      ({ task, caller }) =>
        message(caller.may === 'peer' ? caller.agent : task.requester, task.mailbox, task.id),
      {
        ...options,
        // A message that is no answer becomes another run of the task. Sending one needs `publish`, and `be` for the sender.
        mayBeIgnored: true,
        except: { clerk: '-', operator: '-' },
      },
    ),
  ),
  rpc(
    hub.publishTaskUpdate,
    'work',
    (aim) => ({
      update: { taskId: aim.task.id, status: { state: TaskState.COMPLETED }, final: true },
      ...fromWorker(aim),
    }),
    { toAgent: true, changes: 'task' },
  ),
  rpc(
    hub.publishTaskArtifact,
    'work',
    (aim) => ({
      artifact: { taskId: aim.task.id, artifact: { artifactId: 'a' } },
      ...fromWorker(aim),
    }),
    { toAgent: true, leases: true },
  ),
  rpc(hub.subscribeToTasks, 'work', ({ task }) => ({ agentId: task.mailbox }), asWorker),
  rpc(hub.subscribeToTasks, 'beRequester', ({ task }) => ({ agentId: task.requester }), {
    variant: 'results',
    ...results,
    except: { user: '-' },
    endsAt: ({ task }) =>
      new RegExp(task.state === 'succeeded' ? `"${task.id}".*"last_chunk"` : `"${task.id}".*"final"`),
  }),
  ...[hub.subscribeToMessages, hub.subscribeToAgentEvents].map((method) =>
    rpc(method, 'beRequester', ({ task }) => ({ agentId: task.requester }), {
      follows: 'mailbox',
      on: ['dead'],
      except: { user: '?' },
      endsAt: () => /^/,
    }),
  ),
  rpc(hub.getTask, 'task', ({ task }) => ({ taskId: task.id }), {
    on: STATES,
    shows: 'payload output question result permanent exception',
    // The request has no mailbox, so an ended task is found only by a search of the caller's own tasks, or of all.
    mayRefuse: ['worker', 'auditor', 'operator'],
  }),
  rpc(hub.cancelTask, 'cancel', ({ task }) => ({ taskId: task.id }), {
    on: ['retrying'],
    changes: 'task',
    mayRefuse: ['clerk'],
  }),
  rpc(hub.listTasks, 'listMailbox', ({ task }) => ({ agentId: task.mailbox }), {
    on: STATES,
    mayRefuse: ['worker', 'auditor'],
  }),
  rpc(hub.listTasks, 'listRequester', ({ task }) => ({ agentId: task.requester }), {
    variant: 'by sender',
    shows: 'payload',
  }),
  rpc(hub.getAgentCard, 'credential'),
  rpc(hub.registerAgent, 'work', ({ task }) => ({ agentCard: { name: task.mailbox } }), {
    toAgent: true,
    changes: 'card',
  }),
];
