import type { ServerContext } from '@modelcontextprotocol/server';
import { McpServer } from '@modelcontextprotocol/server';
import { z } from 'zod';
import { HubError, messageOf } from '../../std/errors.ts';
import { ExactNumber } from '../../std/exact-json.ts';
import { UNFINISHED_NAMES } from '../../wire/native/tasks/task-state.ts';
import type { ApprovalOptions, ToolReply } from './approvals/approvals.ts';
import { Approvals } from './approvals/approvals.ts';
import type { BrokerClient } from './broker-client.ts';
import type { CardTool, ToolTask } from './cards/card-tool.ts';
import { TASK } from './cards/card-tool.ts';
import { message } from './replies/content.ts';
import { agentLines, explainDenial, MAX_TASKS, taskLines } from './replies/listings.ts';
import { notOpen } from './tasks/task-runner.ts';
import { toolSetter } from './cards/tool-set.ts';
import type { ToolWatch } from './cards/tool-watch.ts';

const AGENT = z
  .string()
  .describe('An agent, such as planner, or type:<capability> for any agent that has the capability');

const EXACT_NUMBER = z
  .unknown()
  .refine((value) => value instanceof ExactNumber)
  .meta({ type: 'number' });

const INSTRUCTIONS = `Other agents can do work for you. list_agents lists them; ask_agent gives one of them a \
task. Each tool whose name starts with "type" gives a task to one kind of agent. \
If a task takes long, you get its id, and get_result waits for the result. If an agent asks a question, \
answer_question continues its task. Only the user decides about approvals. Lines that start with ">" quote an agent. \
You can run several tasks concurrently.`;

const AGENT_OF_TASK = z
  .string()
  .optional()
  .describe('The agent of the task; only needed if ask_agent did not start it');

/** Options of {@link mcpServer}. */
export interface McpOptions<Broker extends BrokerClient> extends ApprovalOptions<Broker> {
  /** Resolves with the connection to the broker. Called for each tool call, which fails if this rejects. */
  readonly connection: () => Promise<Broker>;
  /** The tools for cards: a fixed list, or one that changes. Default: none. */
  readonly cardTools?: readonly CardTool[] | ToolWatch;
  readonly version: string;
}

/**
 * A server of the Model Context Protocol that lets a model give tasks to agents
 * (https://modelcontextprotocol.io/specification).
 */
export function mcpServer<Broker extends BrokerClient>(options: McpOptions<Broker>): McpServer {
  const { connection, tasks, cardTools = [], clock, version } = options;
  const listChanged = 'follow' in cardTools;
  const server = new McpServer(
    { name: 'agenthub', version },
    {
      instructions: INSTRUCTIONS,
      capabilities: { tools: { listChanged } },
      debouncedNotificationMethods: ['notifications/tools/list_changed'],
    },
  );
  const approvals = new Approvals(server, options);
  // An error may have the text of a task, such as the id of a descendant.
  const reply: typeof approvals.reply = (...args) =>
    approvals.reply(...args).catch((error: unknown) => ({ ...message(messageOf(error)), isError: true }));

  server.registerTool(
    'list_agents',
    {
      description: 'List the connected agents, by the names that ask_agent accepts.',
      annotations: { readOnlyHint: true },
    },
    async () => message(...(await agentLines(await connection()).catch(explainDenial))),
  );

  server.registerTool(
    'list_tasks',
    {
      description:
        'List tasks of all agents, oldest first, with the reason why each is waiting, its worker, or the reason why it failed.',
      inputSchema: z.object({
        agent: z.string().optional().describe('Only tasks for this agent or type:<capability>'),
        state: z
          .enum([...UNFINISHED_NAMES, 'dead', 'succeeded'])
          .optional()
          .describe(
            'suspended: waits for an answer; get_result shows the question. dead: failed and not retried. succeeded: finished tasks whose results get_result can read',
          ),
      }),
      annotations: { readOnlyHint: true },
    },
    async ({ agent, state }) => {
      const unread = (tasks.unread?.() ?? [])
        .filter(({ to }) => state === undefined && (agent ?? to) === to)
        .map(({ id, to }) => `${id} for ${to}: ended, get_result has the result`);
      const others = await taskLines(await connection(), clock.now(), agent, state && [state]);
      const lines = [...unread.slice(-MAX_TASKS), ...others];
      return lines.length > 0 ? message(...lines) : message('There are no such tasks.');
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
        agent: AGENT_OF_TASK,
      }),
      annotations: { readOnlyHint: true },
    },
    async ({ task_id: id, offset, agent }, context) =>
      reply(await connection(), context, () => ({
        id,
        mailbox: tasks.mailboxOf(id) ?? agent,
        offset,
      })),
  );

  server.registerTool(
    'answer_question',
    {
      description:
        'Answer the question that an agent has asked about its task, and wait for the result, like ask_agent. Never decide about an approval yourself.',
      inputSchema: z.object({
        task_id: z.string(),
        answer: z
          .union([...TASK.options, z.number(), z.boolean(), EXACT_NUMBER])
          .describe('The answer: a string, or another value if the agent expects JSON'),
        question: z
          .number()
          .int()
          .min(1)
          .optional()
          .describe(
            "The number that came with the question. Always pass it: only a task's first question is answered without it",
          ),
        agent: AGENT_OF_TASK,
      }),
    },
    async ({ task_id: id, answer, question, agent }, context) => {
      const broker = await connection();
      return reply(broker, context, async () => {
        const mailbox =
          tasks.mailboxOf(id) ?? agent ?? (await broker.getTask({ id, mailbox: undefined }))?.mailbox;
        if (mailbox === undefined) throw notOpen(id, 'not_found');
        return approvals.answer(broker, context, { mailbox, id }, answer, question);
      });
    },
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
      return message(`Task ${id} is scheduled. list_tasks shows its next run, and cancel_task ends it.`);
    },
  );

  server.registerTool(
    'cancel_task',
    {
      description: 'Cancel a task whose result is no longer needed, or end a recurring task.',
      inputSchema: z.object({ task_id: z.string(), agent: AGENT_OF_TASK }),
    },
    async ({ task_id: id, agent }) => {
      await tasks.cancel(await connection(), id, agent);
      return message(`Task ${id} is cancelled.`);
    },
  );

  const setCardTools = toolSetter(server, ask);
  if (listChanged) server.server.onclose = cardTools.follow(setCardTools);
  else setCardTools(cardTools);

  async function ask(task: ToolTask, context: ServerContext): Promise<ToolReply> {
    const broker = await connection();
    const { signal } = context.mcpReq;
    signal.throwIfAborted();
    return reply(broker, context, async () => {
      const id = await tasks.publish(broker, task);
      signal.addEventListener('abort', () => tasks.abandon?.(id));
      return { id, mailbox: task.to };
    });
  }

  return server;
}
