import { Broker, TaskState } from '../../../../../src/wire/gen/agenthub/v1/broker_pb.ts';
import { textContent } from '../../../../support/clients/event-text.ts';
import { ENDED, ENDINGS, STATES } from '../life.ts';
import type { Aim, Operation } from '../operation.ts';
import { grpc } from '../transports.ts';
import { ANSWERERS, answering, EVENTS, rpc, searching, sendingEarly } from './rows.ts';

const { method } = Broker;

const task = ({ task: { mailbox, id } }: Aim) => ({ mailbox, taskId: id });
const mailbox = (aim: Aim) => ({ mailbox: aim.task.mailbox });
const requester = (aim: Aim) => ({ requester: aim.task.requester });
const everything = {
  includeTask: true,
  explain: true,
  includeResult: true,
  includeHistory: true,
  includeFailures: true,
};
const listing = (filter: (aim: Aim) => object) => (aim: Aim) => ({
  ...filter(aim),
  includeTask: true,
  pageSize: 1000,
});
const leased = (aim: Aim) => ({
  ...task(aim),
  lease: { sessionId: aim.world.worker.sessionId, lease: aim.task.lease },
});
/** Outside a session, whoever may work on the mailbox and has the lease counts as its worker. */
const withLease = { on: ['running'], except: { worker: 'skip', agent: 'skip', admin: 'skip' } } as const;
const content = textContent('yes');
const KEPT = [TaskState.SUCCEEDED, TaskState.CANCELLED];
const SEARCHED = 'payload result permanent exception stack';

/** The service `Broker`, without its sessions. */
export const BROKER: readonly Operation[] = [
  rpc(method.publish, 'publish', (aim) => ({ tasks: [{ to: aim.task.mailbox }] }), { changes: 'mailbox' }),
  rpc(method.publish, 'beRequester', (aim) => ({ tasks: [{ to: aim.task.mailbox, ...requester(aim) }] }), {
    variant: 'as the requester',
    changes: 'mailbox',
  }),
  rpc(
    method.publish,
    'work',
    ({ task }) => ({ tasks: [{ to: task.mailbox, parent: { mailbox: task.mailbox, id: task.id } }] }),
    {
      variant: 'a sub-task',
      on: ['running'],
      changes: 'mailbox',
      except: { worker: '-' },
    },
  ),
  rpc(method.getTask, 'task', (aim) => ({ ...task(aim), ...everything }), {
    on: STATES,
    shows: 'payload header progress question result permanent reason exception stack hold warning',
  }),
  rpc(method.getTask, 'task', (aim) => ({ taskId: aim.task.id, ...everything, includeHistory: false }), {
    variant: 'without a mailbox',
    on: ['running', 'retrying', 'asking', 'dead'],
  }),
  rpc(
    method.getTask,
    'filtered',
    ({ task }) => ({ mailbox: `dead:${task.mailbox}`, taskId: task.id, ...everything }),
    {
      variant: 'in the dead letters',
      on: ['failed', 'dead'],
    },
  ),
  rpc(method.getTaskTree, 'task', task, { on: ['parent', 'dead'], shows: 'id' }),
  rpc(method.cancelTask, 'cancel', task, { changes: 'task' }),
  rpc(method.listTasks, 'listMailbox', listing(mailbox), { on: STATES, shows: 'payload header' }),
  rpc(method.listTasks, 'listRequester', listing(requester), {
    variant: 'by requester',
    shows: 'payload header',
  }),
  rpc(
    method.listTasks,
    'listQuestions',
    listing(() => ({ states: [TaskState.SUSPENDED] })),
    {
      variant: 'questions',
      on: ['asking'],
      shows: 'question',
    },
  ),
  ...Object.entries<(aim: Aim) => object>({
    all: () => ({}),
    'kept results': (aim) => ({ ...mailbox(aim), states: KEPT }),
    'kept results by requester': (aim) => ({ ...requester(aim), states: KEPT }),
    'dead letters': ({ task }) => ({ mailbox: `dead:${task.mailbox}` }),
    'reply mailbox': ({ task }) => ({ mailbox: `reply:${task.requester}` }),
    'dead letters of replies': ({ task }) => ({ mailbox: `dead:reply:${task.mailbox}` }),
  }).map(([variant, filter]) =>
    rpc(method.listTasks, 'filtered', listing(filter), { variant, on: ['succeeded', 'dead'] }),
  ),
  rpc(method.watchTasks, 'read', mailbox, {
    follows: 'mailbox',
    on: [...ENDINGS, 'cancelled'],
    shows: 'payload header',
    isReady: ({ hasEnded }) => hasEnded,
    afterwards: (aim, { documents }) =>
      grpc(aim, method.watchTasks, {
        ...mailbox(aim),
        after: (documents[0]!.value as { next: string }).next,
      }),
  }),
  rpc(method.readEvents, 'events', task, { on: STATES, shows: EVENTS, endsAt: () => /{/ }),
  rpc(method.readEvents, 'events', (aim) => ({ ...task(aim), withProgress: true }), {
    variant: 'live',
    follows: 'task',
    on: ENDINGS,
    shows: EVENTS,
    isReady: ({ documents }) => documents.length > 0,
  }),
  rpc(method.readEvents, 'events', (aim) => ({ ...task(aim), progressOnly: true }), {
    variant: 'progress',
    on: ['running'],
    shows: 'progress',
    endsAt: () => /"percent"/,
  }),
  rpc(
    method.readEventStreams,
    'events',
    (aim) => ({ reader: 1, change: { case: 'start', value: task(aim) } }),
    {
      on: STATES,
      shows: EVENTS,
      endsAt: () => /"pages"/,
    },
  ),
  rpc(method.readJournal, 'stepResults', task, { on: STATES, shows: `${EVENTS} stepResult` }),
  rpc(method.readJournal, 'events', (aim) => ({ ...task(aim), omitResults: true }), {
    variant: 'without results',
    on: STATES,
    shows: EVENTS,
  }),
  rpc(method.readJournal, 'othersLease', leased, { variant: "with another's lease", ...withLease }),
  rpc(method.reserveCost, 'othersLease', (aim) => ({ ...leased(aim), step: 'any', cost: 1 }), {
    ...withLease,
    changes: 'task',
  }),
  rpc(method.readWaitEnds, 'othersLease', leased, withLease),
  rpc(method.wakeTask, 'wake', task, { on: ['sleeping', 'held'], changes: 'task' }),
  rpc(method.rerunTask, 'runAgain', task, { on: ['succeeded', 'dead'], changes: 'mailbox' }),
  rpc(method.runSchedule, 'runAgain', task, { on: ['schedule'], changes: 'mailbox' }),
  ...answering(
    (right, options) => rpc(method.sendInput, right, (aim) => ({ ...task(aim), content }), options),
    ANSWERERS,
  ),
  ...sendingEarly((right, options) =>
    rpc(method.sendInput, right, (aim) => ({ ...task(aim), content, name: 'payment' }), options),
  ),
  rpc(method.searchTasks, 'searchMailbox', mailbox, {
    on: ENDED,
    shows: 'id payload result permanent reason exception',
  }),
  rpc(method.searchTasks, 'listRequester', requester, {
    variant: 'by requester',
    on: ['failed'],
    shows: 'permanent',
  }),
  ...Object.entries({ searchMailbox: mailbox, listRequester: requester }).map(([right, filter]) => ({
    ...rpc(method.searchTasks, right, filter, {
      variant: `text, ${filter.name}`,
      on: ENDINGS,
      shows: 'payload',
    }),
    call: searching(SEARCHED, (aim, text) => grpc(aim, method.searchTasks, { ...filter(aim), text })),
  })),
  rpc(method.getCost, 'sumMailbox', mailbox),
  rpc(method.getCost, 'listRequester', requester, { variant: 'by requester' }),
  rpc(method.locate, 'mailbox', mailbox, { mayRefuse: ['clerk'] }),
  rpc(method.describeCluster, 'listAgents'),
];
