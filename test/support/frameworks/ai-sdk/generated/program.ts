/** The model's script and the program of a generated case. */
import { once } from 'node:events';
import { generateText, hasToolCall, isStepCount, Output, streamText, ToolLoopAgent } from 'ai';
import { z } from 'zod';
import type { World } from '../differential.ts';
import { prompt, toolOf } from '../helpers.ts';
import type { Reply, Request } from '../provider.ts';
import type { Agent, Case } from './cases.ts';
import type { Time } from './time.ts';
import { LIMIT_MS } from './time.ts';

const ROLES = ['main', 'inner', 'fallback', 'second'] as const;
type Role = (typeof ROLES)[number];

/** What the surroundings do to one trial. */
export interface Surroundings {
  readonly time: Time;
  /** Throws a passing error, if the case has one at this point. */
  readonly mayFail: (place: 'tool' | 'handler') => void;
  /** Whether the error is the passing one, which the program leaves to AgentHub. */
  readonly isPassing: (error: unknown) => boolean;
}

const agentOf = ({ main, inner, program }: Case, role: Role): Agent => ({ main, inner, ...program })[role]!;
const limitOf = (role: Role) => LIMIT_MS + ROLES.indexOf(role);

/** Whether a crash or an error may cut off a step, which then runs again. */
export function isConcurrent({
  main,
  inner,
  program: { fallback, second, isConcurrent: both },
}: Case): boolean {
  // After the timeout of a stream, the program goes on while the last step ends.
  const overlaps = ({ turns = [], isStreamed, timeout, ending, secondEnding }: Agent = {}) =>
    turns.some((calls) => calls.length > 1) ||
    (isStreamed && timeout && [ending, secondEnding].some((one) => one === 'stall' || one === 'hang'));
  return Boolean(second && both) || [main, inner, fallback, second].some(overlaps);
}

/** The model's reply. The setting `seed` tells it whether the program runs the agent for the second time. */
export function replyTo(given: Case, time: Time, { model, turn, seed, repeats, results }: Request): Reply {
  const role = model as Role;
  const agent = agentOf(given, role);
  const { turns = [], ids, hiccup, isStreamed, timeout = '' } = agent;
  if (repeats === 0 && hiccup === 429 && agent.maxRetries !== 0) return { status: 429 };
  if (repeats === 0 && hiccup === 'error' && isStreamed && agent.streamRetries && !agent.isToolLoopAgent)
    return { text: 'Half', fault: 'error' };
  const idOf = (at: number) =>
    ({ unique: `call_${turn}_${at}`, sameInEachTurn: `call_${at}`, allSame: 'call', missing: null })[
      ids ?? 'unique'
    ];
  if (turn < turns.length)
    return { calls: turns[turn].map(({ tool, input }, at) => [tool, input, idOf(at)]) };

  const ending = (seed ? agent.secondEnding : agent.ending) ?? 'valid';
  const isOfTool = ['toolMs', 'tools'].includes(timeout);
  const isOfStream = ['firstChunkMs', 'chunkMs'].includes(timeout);
  // Two runs of the inner agent share the length of their timeouts.
  const mayExpire = timeout !== '' && !(role === 'inner' && isConcurrent(given));
  if (ending === 'hang' && mayExpire && !isOfStream && turn === turns.length)
    return { calls: [['hang', {}, idOf(0)]] };
  if (ending === 'stall' && mayExpire && !isOfTool && (isStreamed || !isOfStream)) {
    setImmediate(() => time.expire(limitOf(role)));
    return { text: timeout === 'chunkMs' ? 'Half' : '', fault: 'stall' };
  }
  if (typeof ending === 'number') return { status: ending };
  const answer = (total: unknown) =>
    JSON.stringify(agent.output === 'array' ? { elements: [{ total }] } : { total });
  const replies: Record<string, Reply> = {
    invalid: { text: answer('much') },
    prose: { text: 'Sure!' },
    empty: {},
    refusal: { finishReason: 'content_filter' },
    length: { text: '{"total":', finishReason: 'length' },
  };
  return replies[ending] ?? { text: answer(results.length) };
}

/** A person's answer to the approval of a payment. */
function decisionOn(approval: Agent['approval'], euros: number) {
  const approved = approval === 'approved' || (approval === 'onlyOneEuro' && euros === 1);
  return { approved, ...(!approved && { reason: 'too much' }) };
}

/** One run of the handler. */
export class GeneratedProgram {
  private readonly given: Case;
  private readonly world: World;
  private readonly around: Surroundings;
  /** Runs with equal prompts and other functions as tools would need keys. */
  private readonly tools = Object.fromEntries(ROLES.map((role) => [role, this.toolsOf(role)]));

  constructor(given: Case, world: World, around: Surroundings) {
    this.given = given;
    this.world = world;
    this.around = around;
  }

  async run(): Promise<unknown> {
    const { fallback, second, isConcurrent: both, wait } = this.given.program;
    const { context, effect } = this.world;
    const first = async () => {
      const outcome = await this.outcomesOf('main');
      return fallback && 'thrown' in outcome.at(-1)
        ? [...outcome, ...(await this.outcomesOf('fallback'))]
        : outcome;
    };
    const other = () => (second ? this.outcomesOf('second') : []);
    const outcomes = both ? await Promise.all([first(), other()]) : [await first(), await other()];
    if (wait === 'sleep') await context?.sleep(60_000);
    if (wait === 'ask') await context?.ask('Go on?', { answer: z.boolean() });
    if (wait) this.around.mayFail('handler');
    const save = () => effect(`saved ${JSON.stringify(outcomes)}`);
    await (context ? context.step('save', save) : save());
    this.around.mayFail('handler');
    return outcomes;
  }

  private async outcomesOf(role: Role): Promise<object[]> {
    const outcomes = [];
    for (const seed of agentOf(this.given, role).secondEnding ? [0, 1] : [0]) {
      const outcome = await this.runAgent(role, seed).catch((error) => {
        if (this.around.isPassing(error)) throw error;
        return { thrown: error.name };
      });
      outcomes.push(outcome);
      // An error that directly follows a caught one rightly gives the agent another try.
      if ('thrown' in outcome) continue;
      if (role !== 'inner') this.around.mayFail('handler');
      break;
    }
    return outcomes;
  }

  private async runAgent(role: Role, seed: number): Promise<object> {
    const { isStreamed, isToolLoopAgent, output, timeout, ids } = agentOf(this.given, role);
    // The provider's package renames equal ids only in a stream.
    const settings = this.world.adapt(
      { ...this.settingsOf(role), seed },
      ids === 'allSame' ? { stream: 'auto' } : {},
    );
    const call = { prompt, ...timeoutOf(timeout, limitOf(role)) };
    const result = await (isToolLoopAgent
      ? new ToolLoopAgent(settings)[isStreamed ? 'stream' : 'generate'](call)
      : (isStreamed ? streamText : generateText)({ ...settings, ...call }));
    for await (const part of isStreamed ? result.stream : []) {
      if (part.type === 'error') throw part.error;
      if (part.type === 'abort') throw new DOMException(part.reason, 'TimeoutError');
    }
    const describe = (part) =>
      [part.type, part.toolName, part.input, part.output, part.error?.name].filter(Boolean);
    return {
      text: await result.text,
      output: output && (await result.output),
      finishReason: await result.finishReason,
      tokens: (await result.usage).totalTokens,
      steps: (await result.steps).map(({ content }) =>
        content.map((part) => JSON.stringify(describe(part))).sort(),
      ),
    };
  }

  private settingsOf(role: Role) {
    const agent = agentOf(this.given, role);
    const {
      approval,
      output,
      stopWhen = 9,
      maxRetries,
      streamRetries,
      maxOutputTokens,
      toolCallConcurrency,
    } = agent;
    const total = output === 'transformed' ? z.number().transform((euros) => euros * 100) : z.number();
    const schema = z.object({ total });
    const conditions = { hasToolCall: hasToolCall('look'), ownCondition: ({ steps }) => steps.length >= 2 };
    const hasTime = agent.hasTimeInPrompt && !isConcurrent(this.given);
    return {
      model: this.world.model(role),
      instructions: hasTime ? `It is ${new Date(Date.now()).toISOString()}` : 'Help',
      tools: this.tools[role],
      toolApproval: approval && { pay: ({ euros }) => this.statusOf(decisionOn(approval, euros)) },
      output: output && (output === 'array' ? Output.array({ element: schema }) : Output.object({ schema })),
      repairToolCall: agent.repairs && (({ toolCall }) => ({ ...toolCall, input: '{"euros":3}' })),
      stopWhen: conditions[stopWhen] ?? isStepCount(stopWhen as number),
      maxRetries,
      streamRetries,
      maxOutputTokens,
      toolCallConcurrency,
      onError() {},
    };
  }

  /** Without the adapter, the person decides on the spot, so that the limits count the same loop. */
  private statusOf({ approved, ...rest }: ReturnType<typeof decisionOn>) {
    return this.world.context ? 'user-approval' : { type: approved ? 'approved' : 'denied', ...rest };
  }

  private toolsOf(role: Role) {
    const tool = (name: string, then: (text: string) => unknown) =>
      toolOf(
        ({ euros }) => {
          this.around.mayFail('tool');
          return then(this.world.effect(`${role} ${name} ${euros}`));
        },
        { inputSchema: z.object({ euros: z.number(), role: z.string().default(role) }) },
      );
    const hang = async (_input, { abortSignal }) => {
      const aborted = once(abortSignal, 'abort');
      this.around.time.expire(limitOf(role));
      await aborted;
      throw abortSignal.reason;
    };
    return {
      look: tool('look', (text) => text),
      pay: tool('pay', (text) => ({ receipt: text })),
      fail: tool('fail', (text) => Promise.reject(new RangeError(text))),
      hang: toolOf(hang),
      ...(role !== 'inner' && { delegate: toolOf(() => this.outcomesOf('inner')) }),
    };
  }
}

/** The answer to a question of the program. */
export function answerTo(given: Case, question: string): unknown {
  if (!question.startsWith('{')) return true;
  const { role, euros } = JSON.parse(question).arguments;
  return decisionOn(agentOf(given, role).approval, euros);
}

function timeoutOf(kind: Agent['timeout'], ms: number): object {
  if (kind === 'abortSignal') return { abortSignal: AbortSignal.timeout(ms) };
  if (kind === 'number') return { timeout: ms };
  return kind ? { timeout: { [kind]: kind === 'tools' ? { hangMs: ms } : ms } } : {};
}
