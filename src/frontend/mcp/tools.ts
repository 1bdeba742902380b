import type { CallToolResult, ServerContext } from '@modelcontextprotocol/server';
import { McpServer } from '@modelcontextprotocol/server';
import { z } from 'zod';
import type { TaskProgress, TaskQuery } from '../../client/index.ts';
import { withTimeout } from '../../client/timeout.ts';
import type { Clock } from '../../std/clock.ts';
import { HubError, toHubError } from '../../std/errors.ts';
import { isServed, suggestMailbox } from '../../client/mailbox-hints.ts';
import { reasonOf, withoutResults } from '../../client/task-summary.ts';
import { shortDuration } from '../../std/duration.ts';
import { Admin } from '../../wire/gen/agenthub/v1/admin_pb.ts';
import type { BrokerClient } from './broker-client.ts';
import type { CardTool, ToolTask } from './card-tool.ts';
import { TASK } from './card-tool.ts';
import { contentOf, text } from './content.ts';
import type { TaskRunner, Waiter } from './task-runner.ts';
import { toolSetter } from './tool-set.ts';
import type { ToolWatch } from './tool-watch.ts';

/** Maximum number of listed agents. A model can't choose among more. */
const MAX_AGENTS = 1000;

/** Maximum number of listed tasks. */
const MAX_TASKS = 100;

/** Timeout for finding out why there is no result yet. */
const HINT_MS = 1000;

const AGENT = z
  .string()
  .describe('An agent, such as planner, or type:<capability> for any agent that has the capability');

const INSTRUCTIONS = `Other agents can do work for you. list_agents lists them; ask_agent gives one of them a \
task. Each tool whose name starts with "type" gives a task to one kind of agent. \
If a task takes long, you get its id, and get_result waits for the result. You can run several tasks concurrently.`;

/** Options of {@link mcpServer}. */
export interface McpOptions<Broker extends BrokerClient> {
  /** Resolves with the connection to the broker. Called for each tool call, which fails if this rejects. */
  readonly connection: () => Promise<Broker>;
  readonly tasks: TaskRunner<Broker>;
  /** The tools for cards: a fixed list, or one that changes. Default: none. */
  readonly cardTools?: readonly CardTool[] | ToolWatch;
  readonly clock: Clock;
  readonly version: string;
  /** How long a call waits for a result, in milliseconds. */
  readonly waitMs: number;
}

/**
 * A server of the Model Context Protocol that lets a model give tasks to agents
 * (https://modelcontextprotocol.io/specification).
 */
export function mcpServer<Broker extends BrokerClient>({
  connection,
  tasks,
  cardTools = [],
  clock,
  version,
  waitMs,
}: McpOptions<Broker>): McpServer {
  const listChanged = 'follow' in cardTools;
  const server = new McpServer(
    { name: 'agenthub', version },
    {
      instructions: INSTRUCTIONS,
      capabilities: { tools: { listChanged } },
      debouncedNotificationMethods: ['notifications/tools/list_changed'],
    },
  );

  server.registerTool(
    'list_agents',
    {
      description: 'List the connected agents, by the names that ask_agent accepts.',
      annotations: { readOnlyHint: true },
    },
    async () => text(await agentLines(await connection()).catch(explainDenial)),
  );

  server.registerTool(
    'list_tasks',
    {
      description:
        'List tasks of all agents, oldest first, with the reason why each is waiting, its worker, or the reason why it failed.',
      inputSchema: z.object({
        agent: z.string().optional().describe('Only tasks for this agent or type:<capability>'),
        state: z
          .enum(['queued', 'delayed', 'running', 'dead', 'succeeded'])
          .optional()
          .describe(
            'dead: failed and not retried. succeeded: finished tasks whose results get_result can read',
          ),
      }),
      annotations: { readOnlyHint: true },
    },
    async ({ agent, state }) => {
      const unread = (tasks.unread?.() ?? [])
        .filter(({ to }) => state === undefined && (agent ?? to) === to)
        .map(({ id, to }) => `${id} for ${to}: ended, get_result has the result`);
      const others = await taskLines(await connection(), clock.now(), agent, state && [state]);
      return text([...unread.slice(-MAX_TASKS), ...others].join('\n') || 'There are no such tasks.');
    },
  );

  server.registerTool(
    'ask_agent',
    {
      description: `Give an agent a task, and wait for its result. If this call times out, the task keeps running: ${tasks.timeoutAdvice}`,
      inputSchema: z.object({ agent: AGENT, task: TASK }),
    },
    ({ agent, task }, context) => ask({ to: agent, payload: task }, context),
  );

  server.registerTool(
    'get_result',
    {
      description:
        'Wait for the result of a task that was still unfinished when ask_agent returned, or read the next part of a truncated result.',
      inputSchema: z.object({
        task_id: z.string(),
        offset: z
          .number()
          .int()
          .min(0)
          .optional()
          .describe('Byte offset at which to continue a truncated result'),
        agent: z
          .string()
          .optional()
          .describe('The agent of the task; only needed if ask_agent did not start it'),
      }),
      annotations: { readOnlyHint: true },
    },
    async ({ task_id: id, offset = 0, agent }, context) =>
      outcome(await connection(), { id, mailbox: tasks.mailboxOf(id) ?? agent, offset }, context),
  );

  server.registerTool(
    'repeat_task',
    {
      description:
        'Give an agent a recurring task on a schedule, such as every morning. You do not get the results, so the task must say what to do with them.',
      inputSchema: z.object({
        agent: AGENT,
        task: TASK,
        task_id: z
          .string()
          .describe(
            'A name for the schedule, such as morning-news. To change the schedule, use the same name and agent again',
          ),
        cron: z.string().describe('Cron expression: minute, hour, day of the month, month, weekday'),
        time_zone: z.string().describe('Time zone of the schedule, such as Europe/Berlin'),
      }),
    },
    async ({ agent, task, task_id: id, cron, time_zone: timeZone }) => {
      const broker = await connection();
      const { duplicate } = await broker.publish({
        to: agent,
        id,
        payload: task,
        repeat: { cron, timeZone },
      });
      // Republishing an unchanged schedule is also a duplicate, but that schedule stays active.
      if (duplicate === true && (await broker.getTask({ mailbox: agent, id }))?.repeat === undefined)
        throw new HubError(
          'conflict',
          `nothing was scheduled: the task_id ${id} is already used; choose another`,
        );
      return text(`Task ${id} is scheduled. list_tasks shows its next run, and cancel_task ends it.`);
    },
  );

  server.registerTool(
    'cancel_task',
    {
      description: 'Cancel a task whose result is no longer needed, or end a recurring task.',
      inputSchema: z.object({ task_id: z.string() }),
    },
    async ({ task_id: id }) => {
      await tasks.cancel(await connection(), id);
      return text(`Task ${id} is cancelled.`);
    },
  );

  const setCardTools = toolSetter(server, ask);
  if (listChanged) server.server.onclose = cardTools.follow(setCardTools);
  else setCardTools(cardTools);

  async function ask(task: ToolTask, context: ServerContext): Promise<CallToolResult> {
    const broker = await connection();
    const { signal } = context.mcpReq;
    signal.throwIfAborted();
    const id = await tasks.publish(broker, task);
    signal.addEventListener('abort', () => tasks.abandon?.(id));
    return outcome(broker, { id, mailbox: task.to, offset: 0 }, context);
  }

  /** The result of a task or, if it takes long, how to get it later. A cancelled call leaves the task running. */
  async function outcome(
    broker: Broker,
    {
      id,
      mailbox,
      offset,
    }: { readonly id: string; readonly mailbox: string | undefined; readonly offset: number },
    { mcpReq }: ServerContext,
  ): Promise<CallToolResult> {
    const timeout = new AbortController();
    const timer = clock.after(waitMs, () => timeout.abort());
    const report = reporterOf(mcpReq);
    let progress: TaskProgress | undefined;
    const waiter: Waiter = {
      signal: AbortSignal.any([mcpReq.signal, timeout.signal]),
      onProgress: (latest) => report((progress = latest)),
    };
    const result = await tasks.result(broker, id, mailbox, waiter).finally(() => timer.cancel());
    if (result !== undefined) return contentOf(result, offset);
    mcpReq.signal.throwIfAborted();
    return text(await describePending(broker, clock, id, mailbox, progress));
  }

  return server;
}

/** Sends progress notifications, if the MCP client has requested them. */
function reporterOf({ _meta, notify }: ServerContext['mcpReq']): Waiter['onProgress'] {
  const progressToken = _meta?.progressToken;
  if (progressToken === undefined) return () => {};
  let reported = 0;
  return ({ percent, message }) => {
    // MCP requires the progress value to increase with each notification.
    reported = Math.max(percent, reported + 0.001);
    const params = { progressToken, progress: reported, total: 100, message };
    notify({ method: 'notifications/progress', params }).catch(() => {});
  };
}

/** Why there is no result yet, and what to do about it. */
async function describePending(
  broker: BrokerClient,
  clock: Clock,
  id: string,
  to: string | undefined,
  progress: TaskProgress | undefined,
): Promise<string> {
  const advice = 'Call get_result with this task_id to wait for it.';
  if (broker.state === 'reconnecting' || broker.state === 'closed')
    return `Task ${id} has an unknown state, because the broker can't be reached. ${advice}`;
  let why = progress && `It is at ${progress.percent} %${progress.message && `: ${progress.message}`}.`;
  // Without a connection, the lookup would outlast the timeout of the MCP client.
  if (why === undefined && to !== undefined)
    await withTimeout(
      clock,
      HINT_MS,
      hintFor(broker, to).then((hint) => (why = hint)),
    );
  return [`Task ${id} is not done yet.`, why, advice].filter(Boolean).join(' ');
}

/** A hint if the mailbox has no workers. Empty if the caller may not list mailboxes. */
async function hintFor(broker: BrokerClient, to: string): Promise<string> {
  if (await isServed(broker, to).catch(() => true)) return '';
  return `${to} has no workers. ${await suggestMailbox(broker, to)}`.trimEnd();
}

/** The mailboxes with their numbers of free and busy workers, one per line. */
async function agentLines(broker: BrokerClient): Promise<string> {
  const { agents, nextPageToken } = await broker.call(Admin.method.listAgents, { pageSize: MAX_AGENTS });
  const workers = new Map<string, { free: number; busy: number }>();
  for (const { mailbox, listener, inFlight } of agents) {
    if (listener || mailbox.startsWith('reply:')) continue;
    const one = workers.get(mailbox) ?? { free: 0, busy: 0 };
    if (inFlight > 0) one.busy++;
    else one.free++;
    workers.set(mailbox, one);
  }
  if (workers.size === 0) return 'No agents are connected. Tasks wait until their agent connects.';
  const lines = [...workers].map(([mailbox, { free, busy }]) => `${mailbox} (${free} free, ${busy} busy)`);
  return [...lines.sort(), ...(nextPageToken === '' ? [] : ['and more'])].join('\n');
}

/** The first tasks, one per line. */
async function taskLines(
  broker: BrokerClient,
  now: number,
  agent?: string,
  states?: TaskQuery['states'],
): Promise<string[]> {
  const lines: string[] = [];
  const query = { mailbox: agent, states, pageSize: MAX_TASKS + 1 };
  for await (const task of withoutResults(broker.listTasks(query))) {
    if (lines.length === MAX_TASKS) return [...lines, 'and more'];
    const why = task.state === 'running' ? `${task.executor} works on it` : reasonOf(task);
    const fields = [task.state, `${shortDuration(now - task.acceptedAtMs)} old`, why].filter(Boolean);
    lines.push(`${task.id} for ${task.mailbox}: ${fields.join(', ')}`);
  }
  return lines;
}

/** The response if the policy denies `listAgents`. `ask_agent` does not need that permission. */
function explainDenial(error: unknown): string {
  if (toHubError(error).code !== 'permission') throw error;
  return 'You are not allowed to list the agents, but ask_agent reaches them: ask the user for the name of one. \
An administrator can allow the list by a rule of the policy with admin: [listAgents].';
}
