import type { Call } from '../call.ts';
import { ENDED, ENDINGS, STATES } from '../life.ts';
import { mark } from '../markers.ts';
import type { Aim, Operation, Options } from '../operation.ts';
import { http, webhook } from '../transports.ts';
import { ANSWERERS, answering, EVENTS, searching, sendingEarly } from './rows.ts';

const MAILBOX = '/v1/mailboxes/{mailbox}';
const TASK = `${MAILBOX}/tasks/{id}`;
const token = { takesTaskToken: true };
const keyed = ({ task }: Aim) => ({ 'idempotency-key': task.id });
const streamed = (aim: Aim) => ({ ...keyed(aim), accept: 'text/event-stream' });
const own = { follows: 'own', on: ENDINGS, body: 'work', shows: 'result permanent exception' } as const;
const ofDeadLetter = { on: ['dead'], changes: 'mailbox' } as const;
/** The grant `work` does not cover `dead:<mailbox>`. */
const deadLetters = { on: ['failed', 'dead'], mayRefuse: ['worker'] } as const;
/** A clerk without `read` does not get the task's document. */
const viaDocument = { mayRefuse: ['clerk'] };
/** The events of the two steps, in the first attempt of a fixture. */
const STEP_NUMBERS = [4, 5];

/** The HTTP API, with its server-sent events and webhooks. */
export const HTTP: readonly Operation[] = [
  route(`POST ${MAILBOX}/tasks`, 'publish', { changes: 'mailbox' }),
  route(`POST ${MAILBOX}/tasks?requester={requester}`, 'beRequester', { changes: 'mailbox' }),
  route(`POST ${MAILBOX}/tasks?wait=1m`, 'publish', own),
  route(`POST ${MAILBOX}/tasks?progress=true`, 'publish', {
    ...own,
    headers: streamed,
    shows: `${own.shows} output stepError`,
  }),
  {
    ...route(`POST ${MAILBOX}/tasks?wait=5s`, 'events', {
      variant: 'a known id',
      on: [...ENDED, 'asking'],
      except: { peer: '?', clerk: '-', operator: '-', tenant: 'skip' },
    }),
    call: (aim) =>
      send(aim, `POST ${MAILBOX}/tasks?wait=5s&requester={requester}`, {
        headers: keyed,
        body: mark('payload', aim.task),
      }),
  },
  route(`POST ${MAILBOX}/tasks`, 'events', {
    variant: 'the events of a known id',
    on: ENDED,
    headers: (aim) => ({ ...streamed(aim), 'last-event-id': '1' }),
    except: { peer: '?', clerk: '?', operator: '?' },
  }),
  {
    ...route(`POST ${MAILBOX}/tasks?callback`, 'publish', own),
    call: (aim) => {
      const { url, feeding } = webhook(aim);
      return feeding(send(aim, `POST ${MAILBOX}/tasks?callback=${url}`, own)).endsAt(/"finishedAt"/);
    },
  },
  route(`GET ${TASK}?payload=true&actions=true`, 'task', {
    ...token,
    on: STATES,
    shows: 'payload header progress question result permanent exception stack hold warning',
  }),
  route(`GET ${TASK}?explain=true`, 'task', { ...token, on: STATES, shows: 'exception' }),
  route(`GET ${TASK}/events`, 'events', { ...token, on: ENDED, shows: EVENTS }),
  route(`GET ${TASK}/events?progress=true`, 'events', {
    ...token,
    follows: 'task',
    on: ENDINGS,
    shows: EVENTS,
  }),
  route(`GET ${TASK}/steps`, 'events', { ...token, on: STATES, shows: 'step stepError question' }),
  ...STEP_NUMBERS.map((number, at) =>
    route(`GET ${TASK}/steps/{number}`, 'stepResults', {
      variant: `${number}`,
      on: ['running', 'succeeded', 'dead'],
      values: () => ({ number }),
      shows: ['stepResult', 'stepError'][at]!,
    }),
  ),
  route(`GET ${TASK}/payload`, 'payload', {
    ...token,
    on: ['queued', 'uploaded', ...ENDINGS],
    shows: 'payload',
  }),
  route(`GET ${TASK}/result`, 'events', { ...token, on: ENDED, shows: 'result', ...viaDocument }),
  route(`GET ${TASK}/tree`, 'task', { on: ['parent', 'dead'], shows: 'id' }),
  ...answering(
    (right, options) => route(`POST ${TASK}/input`, right, { ...token, ...options, body: 'yes' }),
    ANSWERERS,
  ),
  ...sendingEarly((right, options) =>
    route(`POST ${TASK}/input?name=payment`, right, { ...token, ...options, body: 'yes' }),
  ),
  route(`POST ${TASK}/cancel`, 'cancel', { ...token, changes: 'task' }),
  route(`POST ${TASK}/wake`, 'wake', { on: ['sleeping', 'held'], changes: 'task' }),
  route(`POST ${TASK}/rerun`, 'runAgain', { on: ['succeeded', 'dead'], changes: 'mailbox' }),
  route(`POST ${TASK}/run`, 'runAgain', { on: ['schedule'], changes: 'mailbox' }),
  route(`POST ${TASK}/tokens`, 'events', viaDocument),
  route(`POST ${TASK}/tokens?allow=cancel`, 'cancel', viaDocument),
  route(`POST ${TASK}/tokens?allow=input`, 'answerAsEither', viaDocument),

  route('GET /v1/schedules?mailbox={mailbox}', 'listMailbox', { on: ['schedule'], shows: 'id' }),
  route('GET /v1/schedules?requester={requester}', 'listRequester', { on: ['schedule'], shows: 'id' }),
  route('GET /v1/unfinished-tasks?mailbox={mailbox}', 'listMailbox', { on: STATES, shows: 'payload' }),
  route('GET /v1/unfinished-tasks?requester={requester}&pageSize=1000', 'listRequester', {
    shows: 'payload',
  }),
  route('GET /v1/unfinished-tasks?state=suspended&pageSize=1000', 'listQuestions', {
    on: ['asking'],
    shows: 'question',
  }),
  route('GET /v1/unfinished-tasks?held=true', 'filtered', { on: ['held'] }),
  route('GET /v1/tasks?mailbox={mailbox}', 'searchMailbox', {
    on: ENDED,
    shows: 'payload result permanent exception',
  }),
  route('GET /v1/tasks?requester={requester}', 'listRequester', { on: ['failed'], shows: 'permanent' }),
  route('GET /v1/tasks', 'filtered'),
  route('GET /v1/cost?mailbox={mailbox}', 'sumMailbox'),
  route('GET /v1/cost', 'filtered'),
  ...['mailbox={mailbox}', 'requester={requester}'].flatMap((filter) => [
    search(`GET /v1/tasks?${filter}&text=`, 'payload result permanent exception stack', ENDINGS),
    search(`GET /v1/unfinished-tasks?${filter}&text=`, 'payload exception stack hold', ['retrying', 'held']),
    search(`GET /v1/unfinished-tasks?${filter}&header=note=M`, 'header', ['asking']),
  ]),

  route('GET /v1/caller', 'credential'),
  route('GET /v1/permissions?mailbox={mailbox}', 'credential'),
  route('GET /v1/openapi.json', 'anyone'),
  route('GET /v1/cards?prefix={mailbox}', 'credential', { shows: 'card' }),
  route(`GET ${MAILBOX}/card`, 'mailbox', { shows: 'card' }),
  route(`PUT ${MAILBOX}/card`, 'work', { body: {}, hasCard: true, changes: 'card' }),
  route(`DELETE ${MAILBOX}/card`, 'workOrManage', { hasCard: true, changes: 'card' }),
  route(`GET ${MAILBOX}/demand`, 'mailbox'),

  route('GET /v1/dead-letter-groups?mailbox={mailbox}', 'listMailbox', {
    ...deadLetters,
    shows: 'exception',
  }),
  route('GET /v1/dead-letter-groups', 'filtered', { on: ['dead'] }),
  route(`GET ${MAILBOX}/dead-letters?payload=true`, 'listMailbox', {
    ...deadLetters,
    shows: 'payload exception stack',
  }),
  ...(['mailbox', 'requester'] as const).map((name) =>
    route(`GET ${MAILBOX}/dead-letters?payload=true`, 'filtered', {
      variant: `of reply:<${name}>`,
      toAgent: true,
      replies: true,
      on: ENDINGS,
      values: ({ task }) => ({ mailbox: `reply:${task[name]}` }),
    }),
  ),
  route(`DELETE ${MAILBOX}/tasks`, 'repair', { changes: 'mailbox' }),
  route(`POST ${MAILBOX}/cancel?fairnessKey=unused`, 'repair'),
  route(`DELETE ${MAILBOX}/dead-letters`, 'repair', ofDeadLetter),
  route(`POST ${MAILBOX}/dead-letters/replay?confirm=true`, 'repair', ofDeadLetter),
  route(`GET ${MAILBOX}/dead-letters/replay-from-step?step=paid&id={id}`, 'repair', { on: ['dead'] }),
  route(`POST ${MAILBOX}/dead-letters/replay-from-step`, 'repair', {
    body: { step: 'paid', tasks: [{ id: 'unknown', confirmation: 'none' }] },
    fails: true,
  }),
  route(`POST ${MAILBOX}/pause`, 'manage', { changes: 'controls' }),
  route(`POST ${MAILBOX}/resume`, 'manage'),
  route('PUT /v1/throttles/{mailboxes}?limit=5', 'manage', { changes: 'controls' }),
  route('DELETE /v1/throttles/{mailboxes}', 'manage'),
  route('POST /v1/erasures', 'administer', { body: { contextId: 'unknown', dryRun: true } }),
  route('GET /v1/erasures/{id}', 'administer', { values: () => ({ id: 'unknown' }), fails: true }),
  ...['erasures', 'throttles', 'mailboxes', 'overview'].map((name) => route(`GET /v1/${name}`, 'administer')),
  ...['agents', 'flows', 'cluster'].map((name) => route(`GET /v1/${name}`, 'listAgents')),
  route('GET /v1/shards', 'platform'),
  route('GET /v1/nats', 'platform', { fails: true }),
  ...['GET', 'POST', 'DELETE'].map((method) =>
    route(`${method} /v1/brokers/{broker}/drain`, 'platform', {
      values: () => ({ broker: 'unknown' }),
      fails: true,
    }),
  ),
];

/** The routes beside the API. The drain comes last, because it ends the sessions. */
export const OPERATIONAL: readonly Operation[] = [
  ...['healthz', 'health', 'readyz', 'ready'].map((name) => route(`GET /${name}`, 'anyone')),
  ...['metrics', 'capacity'].map((name) => route(`GET /${name}`, 'metrics')),
  ...['placement', 'log-level'].flatMap((name) => [
    route(`GET /${name}`, 'platform'),
    route(`PUT /${name}`, 'platform', { body: 'invalid', fails: true }),
  ]),
  ...['GET', 'POST', 'DELETE'].map((method) => route(`${method} /drain`, 'platform')),
];

interface RouteOptions extends Options {
  readonly body?: unknown;
  readonly headers?: (aim: Aim) => Record<string, string>;
  /** Values of the path's parameters, instead of those of the task. */
  readonly values?: (aim: Aim) => object;
}

function route(request: string, right: string, options: RouteOptions = {}): Operation {
  const [name = '', query] = request.split('?');
  const variant = [query, options.variant].filter(Boolean).join(', ');
  return { protocol: 'HTTP', name, right, call: (aim) => send(aim, request, options), ...options, variant };
}

function search(request: string, contents: string, on: NonNullable<Options['on']>): Operation {
  return {
    ...route(request, 'filtered', { on }),
    call: searching(contents, (aim, text) => send(aim, request + text)),
  };
}

function send(aim: Aim, request: string, { body, headers, values }: RouteOptions = {}): Call {
  const { task, world } = aim;
  const parameters: Record<string, unknown> = { ...task, mailboxes: task.mailbox, ...values?.(aim) };
  const [method = '', path = ''] = request
    .replaceAll(/{(\w+)}/g, (_, name) => String(parameters[name]))
    .split(' ');
  const shapeOf = (statusOrEvent: string) => world.shapes.of(request.split('?')[0]!, statusOrEvent);
  return http(aim, { method, path, body, shapeOf, headers: headers?.(aim) ?? {} });
}
