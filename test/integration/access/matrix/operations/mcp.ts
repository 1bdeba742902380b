import type { Call, Status } from '../call.ts';
import { ENDED, ENDINGS, STATES } from '../life.ts';
import type { Aim, Operation, Options } from '../operation.ts';
import { http } from '../transports.ts';
import { answering } from './rows.ts';

const task = ({ task: { id, mailbox } }: Aim) => ({ task_id: id, agent: mailbox });
const ENDS = 'result permanent exception';
const own = { follows: 'own', on: ENDINGS, shows: ENDS, wait: '1m' } as const;

/** The tools of MCP, at `/mcp`. `agenthub mcp` is a client of gRPC, with the permissions of its token. */
export const MCP: readonly Operation[] = [
  { protocol: 'MCP', name: 'tools/list', right: 'credential', call: (aim) => send(aim, 'tools/list', {}) },
  tool('list_agents', 'listAgents', () => ({})),
  tool('list_tasks', 'listMailbox', ({ task }) => ({ agent: task.mailbox }), { on: STATES, shows: 'id' }),
  ...['suspended', 'dead', 'succeeded'].map((state) =>
    tool('list_tasks', 'filtered', () => ({ state }), { variant: state }),
  ),
  tool('ask_agent', 'publish', ({ task }) => ({ agent: task.mailbox, task: 'work' }), own),
  {
    ...tool('type_capability', 'publish', () => ({}), {
      ...own,
      hasCard: true,
      on: ['dead'],
      shows: 'exception',
    }),
    call: (aim) =>
      send(
        aim,
        'tools/call',
        { name: aim.task.mailbox.replace(':', '_'), arguments: { task: 'work' } },
        '1m',
      ),
  },
  tool('get_result', 'events', task, {
    on: [...ENDED, 'asking', 'parent'],
    shows: `${ENDS} question`,
    wait: '1m',
  }),
  tool('get_result', 'events', task, {
    variant: 'unfinished',
    on: ['running', 'retrying', 'postponed', 'held'],
  }),
  ...answering((right, options) =>
    tool('answer_question', right, ({ task }) => ({ task_id: task.id, answer: 'yes' }), options),
  ),
  tool(
    'repeat_task',
    'publish',
    ({ task }) => ({
      agent: task.mailbox,
      task: 'work',
      task_id: 'rare',
      cron: '0 0 29 2 *',
      time_zone: 'UTC',
    }),
    {
      changes: 'mailbox',
    },
  ),
  tool('cancel_task', 'cancel', ({ task }) => ({ task_id: task.id }), { changes: 'task' }),
];

function tool(
  name: string,
  right: string,
  args: (aim: Aim) => object,
  options: Options & { wait?: string } = {},
): Operation {
  const call = (aim: Aim): Call => send(aim, 'tools/call', { name, arguments: args(aim) }, options.wait);
  return { protocol: 'MCP', name, right, call, mayRefuse: ['clerk'], ...options };
}

function send(aim: Aim, method: string, params: object, wait = '0'): Call {
  const headers = { accept: 'application/json, text/event-stream' };
  const body = { jsonrpc: '2.0', id: 1, method, params };
  return http(aim, { method: 'POST', path: `/mcp?wait=${wait}`, headers, body, errorIn });
}

/** A tool reports an error only as text. So does a task that has failed, whose error is what the caller has asked for. */
function errorIn({ result, error }: ReturnType<typeof JSON.parse>): [Status, string] | undefined {
  if (error) return [/not found/.test(error.message) ? 404 : 'failed', error.message];
  const text = result?.content?.map((block: { text?: string }) => block.text).join('\n') ?? '';
  if (text.startsWith('You are not allowed')) return [403, text];
  if (!result?.isError) return undefined;
  if (/no (open )?task \S+-|result is not available/.test(text)) return [404, text];
  if (/may not|could not read/.test(text)) return [403, text];
  return /failed|cancelled/.test(text) ? undefined : ['failed', text];
}
