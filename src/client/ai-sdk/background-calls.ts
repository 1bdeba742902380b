/**
 * Repeats in which turn the model has got the result of each background call. The AI SDK takes the results that are ready
 * after a response, so without a record, the turn would depend on timing.
 */
import { setImmediate, setTimeout } from 'node:timers/promises';
import type { ModelMessage, ToolResultPart } from 'ai';
import type { Agent } from './steps.ts';
import { hold, notesOf, recordOf, refuse, runStep } from './steps.ts';

/** What {@link BackgroundCalls} needs of an `AgentRun`. */
interface Run {
  readonly agent: Agent;
  readonly nextModelStep: [string, string];
  keyOf(text: string): string;
  noteFailure(error: unknown): void;
}

/** The notes of the step that follows each turn with background calls. The ids are those of tool calls. */
interface TurnRecord {
  readonly started: readonly string[];
  /** The earlier calls whose results the turn has taken, in their order. */
  readonly taken: readonly string[];
  /** The AI SDK takes the results after it has decided about this many calls. */
  readonly decisions: number;
  /** The results of the wait tool, which name the time of the wait. */
  readonly waits: Readonly<Record<string, ToolResultPart['output']>>;
}

/** The turn that takes results next. */
interface Taker {
  readonly turn: number;
  readonly record: TurnRecord | undefined;
  readonly ended: PromiseWithResolvers<void>;
}

const STEP = 'background';

/** After a change, such as a lower limit of turns, the AI SDK may wait for results that belong to a later turn. */
const STALL_MS = 10_000;

/** Those of one run of an agent. */
export class BackgroundCalls {
  /** The names of the tools that run inline, by their steps' keys. */
  readonly inline = new Map<string, string>();
  private readonly run: Run;
  /** The calls whose results the model lacks. Each promise resolves when the AI SDK has the result. */
  private readonly open = new Map<string, PromiseWithResolvers<void>>();
  private readonly recordedWaits = new Map<string, ToolResultPart['output']>();
  private turn = 0;
  private started: string[] = [];
  private waits: string[] = [];
  private decisions = 0;
  private taker: Taker | undefined;

  constructor(run: Run) {
    this.run = run;
  }

  get hasOpenCalls(): boolean {
    return this.open.size > 0;
  }

  /** Whether an earlier run has finished the current turn. */
  get isReplaying(): boolean {
    return this.recordOf(this.turn) !== undefined;
  }

  has(id: string): boolean {
    return this.open.has(id);
  }

  /** Records the turn before this one. */
  async beginTurn(turn: number, messages: readonly ModelMessage[]): Promise<void> {
    const { run } = this;
    const [unknown] = this.inline.values();
    if (unknown !== undefined)
      refuse(
        run.agent.job,
        `the tool ${JSON.stringify(unknown)} runs in the background in a way that the adapter can't record; upgrade agenthub, or remove the tool's option async`,
      );
    const ended = this.endedTurn(messages);
    const key = run.keyOf(String(this.turn));
    const needsStep = turn > 0 && this.hasOpenCalls && (this.isReplaying || !this.hasNextResponse);
    for (const id of ended.taken) this.open.delete(id);
    [this.turn, this.started, this.waits, this.decisions] = [turn, [], [], 0];
    this.passTo(turn);
    if (!needsStep) return;
    const step = { name: STEP, key, body: () => Promise.resolve(null), notes: () => ended };
    const { notes } = await runStep(run.agent, step).catch((error: unknown) => {
      run.noteFailure(error);
      throw error;
    });
    const [was, is] = [notes, ended].map(({ started, taken }) => JSON.stringify({ started, taken }));
    if (was !== is)
      hold(
        run.agent.job,
        `the background calls of turn ${turn} are ${is}, but their record has ${was}; restore the agent's tools and stopWhen, and pass onToolExecutionEnd through durable()`,
      );
  }

  /** Call when the model's step has a response. */
  responded(): Promise<void> {
    return this.whenReady();
  }

  /** Call after the decision about the approval of each call. */
  decided(): Promise<void> {
    this.decisions++;
    return this.whenReady();
  }

  /**
   * Call when the turn has taken its results. Returns whether a call of this turn runs in the background.
   *
   * @param isWanted whether the tool is one for the background
   * @param hadToRunInline whether journals without the step `background` have run each call of this agent inline
   */
  start(id: string, isWanted: boolean, hadToRunInline: boolean): boolean {
    const record = this.recordOf(this.turn);
    const next = recordOf(this.run.agent.job, ...this.run.nextModelStep);
    const wasInline = record ? !record.started.includes(id) : next && (hadToRunInline || !next.concurrent);
    if (isWanted && !wasInline) {
      this.open.set(id, Promise.withResolvers());
      this.started.push(id);
    }
    // A result that waits may occupy a place of `toolCallConcurrency`.
    this.passTo(this.turn + 1);
    return this.open.has(id);
  }

  /** Call with each call of the wait tool. */
  waited(id: string): void {
    this.waits.push(id);
    const output = this.recordOf(this.turn)?.waits[id];
    if (output) this.recordedWaits.set(id, output);
  }

  /** What the model has read of a wait in an earlier run. */
  outputOfWait(id: string): ToolResultPart['output'] | undefined {
    return this.recordedWaits.get(id);
  }

  /**
   * Resolves when the AI SDK may get the outcome of a call.
   *
   * @param callback gives the promise of the program's `onToolExecutionEnd`, for which the AI SDK then waits
   */
  async whenDue(id: string, callback: () => unknown): Promise<void> {
    while (this.taker?.record?.taken.includes(id) === false) await this.taker.ended.promise;
    const taken = this.taker?.record?.taken ?? [];
    await this.open.get(taken[taken.indexOf(id) - 1] ?? '')?.promise;
    const arrival = this.open.get(id);
    const arrive = (): Promise<void> => setImmediate().then(arrival?.resolve);
    void setImmediate().then(callback).then(arrive, arrive);
  }

  private get hasNextResponse(): boolean {
    return recordOf(this.run.agent.job, ...this.run.nextModelStep) !== undefined;
  }

  private endedTurn(messages: readonly ModelMessage[]): TurnRecord {
    const { started, decisions } = this;
    const last = messages.at(-1);
    const results = last?.role === 'tool' ? last.content.filter((one) => one.type === 'tool-result') : [];
    const waits = results.filter(({ toolCallId }) => this.waits.includes(toolCallId));
    return {
      started,
      taken: results
        .map(({ toolCallId }) => toolCallId)
        .filter((id) => this.has(id) && !started.includes(id)),
      decisions,
      waits: Object.fromEntries(waits.map(({ toolCallId, output }) => [toolCallId, output])),
    };
  }

  private passTo(turn: number): void {
    if (this.taker?.turn !== turn) this.setTaker(turn, this.hasOpenCalls ? this.recordOf(turn) : undefined);
  }

  private setTaker(turn: number, record: TurnRecord | undefined): void {
    this.taker?.ended.resolve();
    this.taker = { turn, record, ended: Promise.withResolvers() };
  }

  /** A result may have followed an approval, so only the last decision can wait for it. */
  private async whenReady(): Promise<void> {
    const { taker } = this;
    if (taker?.record?.decisions !== this.decisions) return;
    for (const id of taker.record.taken) await this.open.get(id)?.promise;
    const giveUp = (): unknown => this.taker === taker && this.setTaker(taker.turn, undefined);
    void setTimeout(STALL_MS, undefined, { ref: false }).then(giveUp);
  }

  private recordOf(turn: number): TurnRecord | undefined {
    const record = recordOf(this.run.agent.job, STEP, this.run.keyOf(String(turn)));
    return record && (notesOf(record) as TurnRecord);
  }
}
