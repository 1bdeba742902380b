import { StdioMcpCaller } from '../../../../support/clients/mcp-caller.ts';
import type { Status } from '../call.ts';
import { Call } from '../call.ts';
import { ENDED, ENDINGS, STATES } from '../life.ts';
import type { Aim, Operation, Options } from '../operation.ts';
import { http } from '../transports.ts';
import { answering } from './rows.ts';

const task = ({ task: { id, mailbox } }: Aim) => ({ task_id: id, agent: mailbox });
const work = (aim: Aim) => ({ agent: aim.task.mailbox, task: 'work' });
const schedule = (aim: Aim) => ({ ...work(aim), task_id: 'rare', cron: '0 0 29 2 *', time_zone: 'UTC' });
const ENDS = 'result permanent exception';
const own = { follows: 'own', on: ENDINGS, shows: ENDS, waits: true } as const;

/** The tools of MCP at `/mcp`. */
export const MCP = toolsOver('MCP', overHttp);

/** The tools of `agenthub mcp`, which is a client of gRPC. */
export const MCP_STDIO = toolsOver('MCP stdio', overStdio);

type Send = (aim: Aim, request: { method: string; params: object; wait: string }) => Call;

function toolsOver(protocol: string, send: Send): Operation[] {
  const tool = (
    name: string,
    right: string,
    args: (aim: Aim) => object,
    options: Options & { waits?: boolean } = {},
  ): Operation => {
    const call = (aim: Aim): Call => {
      const params = {
        name: name.replace('type_capability', aim.task.mailbox.replace(':', '_')),
        arguments: args(aim),
      };
      return send(aim, { method: 'tools/call', params, wait: options.waits ? '1m' : '0' });
    };
    // A caller that may only manage the mailbox does not find the task.
    return { protocol, name, right, call, mayRefuse: ['clerk'], ...options };
  };
  return [
    {
      protocol,
      name: 'tools/list',
      right: 'credential',
      call: (aim) => send(aim, { method: 'tools/list', params: {}, wait: '0' }),
    },
    tool('list_agents', 'listAgents', () => ({})),
    tool('list_tasks', 'listMailbox', (aim) => ({ agent: aim.task.mailbox }), { on: STATES, shows: 'id' }),
    ...['suspended', 'dead', 'succeeded'].map((state) =>
      tool('list_tasks', 'filtered', () => ({ state }), { variant: state }),
    ),
    tool('ask_agent', 'publish', work, own),
    tool('type_capability', 'publish', () => ({ task: 'work' }), {
      ...own,
      hasCard: true,
      on: ['dead'],
      shows: 'exception',
    }),
    tool('get_result', 'events', task, {
      on: ['asking', 'parent', ...ENDED],
      shows: `${ENDS} question`,
      waits: true,
    }),
    // Without a wait, `agenthub mcp` answers before it has asked the broker.
    tool('get_result', 'events', task, {
      variant: 'unfinished',
      on: ['running', 'retrying', 'postponed', 'held'],
      mayBeIgnored: send === overStdio,
    }),
    ...answering((right, options) =>
      tool('answer_question', right, (aim) => ({ task_id: aim.task.id, answer: 'yes' }), options),
    ),
    tool('repeat_task', 'publish', schedule, { changes: 'mailbox' }),
    tool('cancel_task', 'cancel', (aim) => ({ task_id: aim.task.id }), { changes: 'task' }),
  ];
}

function overHttp(aim: Aim, { wait, ...request }: Parameters<Send>[1]): Call {
  const headers = { accept: 'application/json, text/event-stream' };
  const body = { jsonrpc: '2.0', id: 1, ...request };
  return http(aim, { method: 'POST', path: `/mcp?wait=${wait}`, headers, body, errorIn });
}

function overStdio({ world, caller, headers }: Aim, { method, params, wait }: Parameters<Send>[1]): Call {
  const token = headers['authorization']!.replace('Bearer ', '');
  const server = new StdioMcpCaller(world.hub, '--token', token, '--agent', caller.agent, '--wait', wait);
  const call = new Call(JSON.stringify(params));
  call.close = () => server[Symbol.asyncDispose]();
  void server.request(method, params).then((text) => {
    const response = JSON.parse(text);
    const error = errorIn(response);
    if (error) call.fail(...error);
    call.add(response);
    call.end();
  });
  return call;
}

/** A tool reports an error only as text. So does a task that has failed, whose error is what the caller has asked for. */
function errorIn({ result, error }: ReturnType<typeof JSON.parse>): [Status, string] | undefined {
  if (error) return [/not found/.test(error.message) ? 404 : 'failed', error.message];
  const text = result?.content?.map((block: { text?: string }) => block.text).join('\n') ?? '';
  if (text.startsWith('You are not allowed')) return [403, text];
  if (!result?.isError) return undefined;
  if (/no (open )?task \S+-|result is not available/.test(text)) return [404, text];
  if (/may not|could not read/.test(text)) return [403, text];
  if (/per second|tasksPerSecond|queuedBytes/.test(text)) return [429, text];
  return /failed|cancelled/.test(text) ? undefined : ['failed', text];
}
