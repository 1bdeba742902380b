/** Follows the loops of one agent, any number of which may share its settings. */
import type { LanguageModel, ModelMessage, PrepareStepFunction, PrepareStepResult, ToolSet } from 'ai';
import * as ai from 'ai';
import type { BackgroundCalls } from './background-calls.ts';
import { guarded } from './hook-steps.ts';
import type { ErrorSettings } from './middleware.ts';
import { recordingMiddleware } from './middleware.ts';
import type { ModelNotes, Turn } from './model-step.ts';
import type { AgentOutput } from './output/agent-output.ts';
import { AgentRun } from './runs.ts';
import type { Contexts } from './state.ts';
import type { Agent } from './steps.ts';
import { notesOf, recordOf } from './steps.ts';
import type { Verdicts } from './verdicts.ts';

type Step = Parameters<PrepareStepFunction<ToolSet>>[0];

/** The settings that a turn depends on. */
export interface TurnSettings extends ErrorSettings, Contexts {
  readonly maxRetries?: number;
  readonly tools?: ToolSet;
  readonly stopWhen?: unknown;
  readonly include?: Turn['include'];
  readonly experimental_include?: Turn['include'];
  readonly prepareStep?: PrepareStepFunction<ToolSet>;
}

/** The default of the AI SDK. */
const MAX_RETRIES = 2;

/** Finds the run that a callback of the AI SDK belongs to. */
export class Turns {
  readonly agent: Agent;
  readonly output: AgentOutput;
  /** The `maxRetries` of each run, by its first messages. The program may have added that setting after `durable`. */
  readonly maxRetries = new WeakMap<object, number>();
  readonly settings: TurnSettings;
  /** Those of each response, oldest first. A schema does not learn its run, so the search begins with the latest response. */
  readonly verdicts: Verdicts[] = [];
  /** By the id of a tool call, because the protocol of a wait tool does not name the run. */
  readonly backgroundOf = new Map<string, BackgroundCalls>();
  /** By a run's list of steps, and by the last message of each turn. */
  private readonly runs = new WeakMap<object, AgentRun>();

  constructor(agent: Agent, settings: TurnSettings, output: AgentOutput) {
    this.output = output;
    this.agent = agent;
    this.settings = settings;
  }

  runWithSteps(steps: object): AgentRun | undefined {
    return this.runs.get(steps);
  }

  runWithMessages(messages: readonly ModelMessage[]): AgentRun {
    const known = this.runs.get(messages.at(-1)!) ?? this.runs.get(messages);
    if (known) return known;
    const run = new AgentRun(this.agent);
    run.contexts = this.settings;
    this.runs.set(messages, run);
    return run;
  }

  /**
   * The setting `prepareStep`. The model is wrapped last, because the program's function may replace it.
   *
   * @param isOfAgent whether a `ToolLoopAgent` makes the run, whose stream always ends in a tap
   */
  async prepare(step: Step, isOfAgent: boolean): Promise<PrepareStepResult<ToolSet>> {
    const { settings } = this;
    const run = this.runs.get(step.steps) ?? this.start(step);
    if (run.claiming) await run.claiming;
    if (run.timeout) throw run.timeout.error;
    await run.background.beginTurn(step.stepNumber, step.messages);
    const { activeTools, toolChoice, ...given } =
      (await guarded(run, 'prepareStep', step.stepNumber, () => settings.prepareStep?.(step))) ?? {};
    // With other tools than in an earlier run, a recorded call that was rejected would be executed.
    const record = settings.prepareStep && recordOf(this.agent.job, ...run.nextModelStep);
    const { prepared = { activeTools, toolChoice } }: Partial<ModelNotes> = record ? notesOf(record) : {};
    const { runtimeContext = step.runtimeContext, toolsContext = step.toolsContext } = given;
    run.contexts = { runtimeContext, toolsContext };
    // Runs may share their messages, so each turn gets its own copy of the last one.
    const messages = (given.messages ?? step.messages).map((one, at, all) =>
      at < all.length - 1 ? one : { ...one },
    );
    this.runs.set(messages.at(-1) ?? messages, run);
    const turn: Turn = {
      run,
      number: step.stepNumber,
      maxRetries: this.maxRetries.get(step.initialMessages) ?? settings.maxRetries ?? MAX_RETRIES,
      include: settings.include ?? settings.experimental_include ?? {},
      prepared: settings.prepareStep && prepared,
      output: this.output,
      isOfAgent,
      verdicts: this.verdicts,
      backgroundOf: this.backgroundOf,
    };
    const middleware = recordingMiddleware(turn, settings);
    return {
      ...given,
      ...prepared,
      messages,
      model: ai.wrapLanguageModel({ model: resolved(given.model ?? step.model), middleware }),
    };
  }

  private start({
    steps,
    model,
    instructions,
    initialMessages,
    runtimeContext,
    toolsContext,
  }: Step): AgentRun {
    const prompt = [
      resolved(model).modelId,
      instructions,
      initialMessages,
      Object.keys(this.settings.tools ?? {}),
    ];
    const contexts = { runtimeContext, toolsContext };
    const run = new AgentRun(this.agent, { prompt, messages: initialMessages, contexts });
    this.runs.set(steps, run);
    // The program may be falling back to this run.
    this.agent.job.scope.answersAgain();
    return run;
  }
}

function resolved(model: LanguageModel): Exclude<LanguageModel, string> {
  if (typeof model !== 'string') return model;
  return (globalThis.AI_SDK_DEFAULT_PROVIDER ?? ai.gateway).languageModel(model);
}
