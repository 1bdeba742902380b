/** Finds what an earlier run has made of a response, because schemas run again, and may decide differently. */
import type { CallName } from '../steps/call-name.ts';
import type { RecordedStep } from '../steps/journal.ts';
import { outerOf } from '../steps/step-ids.ts';
import { ACCEPT_STORED, describeCall } from '../steps/warnings.ts';
import { isRefusal, recordedQuestion } from './recorded-questions.ts';
import { noteRejection, storedRejection } from './rejections.ts';
import type { ModelResponse } from './response.ts';
import type { AgentRun } from './runs.ts';
import { recordOf } from './steps.ts';

type ToolCall = Extract<ModelResponse['content'][number], { type: 'tool-call' }>;

/** A tool call whose input the AI SDK has not validated yet. */
export interface PendingCall {
  /** Names the call among the parts of its response. */
  readonly part: string;
  readonly call: ToolCall;
  /** The calls with its id that no run has rejected, with the keys of their steps. A response may repeat an id. */
  readonly keys: ReadonlyMap<ToolCall, string>;
  /** The key of the step that would repair the call, unless the call comes from that step. */
  readonly repairKey?: string | undefined;
}

/** The verdicts on the output and the tool calls of one response. */
export class Verdicts {
  readonly run: AgentRun;
  readonly metadata: ModelResponse['response'];
  private readonly step: CallName;
  private readonly calls: readonly ToolCall[];
  private readonly pending: PendingCall[];
  /** The event numbers of this response and of the run's next one. */
  private readonly recordedAt: number;
  private readonly nextAt: number;

  constructor(run: AgentRun, step: CallName, { content, response }: ModelResponse) {
    const { job } = run.agent;
    this.run = run;
    this.step = step;
    this.metadata = response;
    this.recordedAt = job.currentRun.journal.steps.get(step.id)?.number ?? Infinity;
    this.nextAt = recordOf(job, ...run.nextModelStep)?.number ?? Infinity;
    this.calls = content.filter((part) => part.type === 'tool-call');
    const unrejected = this.calls.filter((_call, at) => !this.rejectionOf(String(at)));
    this.pending = this.calls.map((call, at) => ({
      part: String(at),
      call,
      keys: this.keysOf(call, unrejected),
      repairKey: run.nextKeys('repair', call.toolCallId, 1)[0],
    }));
  }

  /** Removes the first such call. A schema gets only the input, and not the id of its call. */
  take(tool: string, json: string): PendingCall | undefined {
    const at = this.pending.findIndex(
      ({ call }) => call.toolName === tool && normalized(call.input) === json,
    );
    return at < 0 ? undefined : this.pending.splice(at, 1)[0];
  }

  /** Adds the call that a repair has returned. */
  addRepaired(original: ToolCall, call: ToolCall): void {
    const at = this.calls.findIndex(
      (one) => one.toolCallId === original.toolCallId && one.input === original.input,
    );
    this.pending.push({ part: `repaired ${at}`, call, keys: this.keysOf(call, [call]) });
  }

  /** The error with which an earlier run has rejected the part. */
  rejectionOf(part: string): Error | undefined {
    if (this.recordedAt === Infinity) return undefined;
    return storedRejection(this.run.agent.job, `${this.step.id} ${part}`, this.recordedAt);
  }

  /** Set if an earlier run has accepted the call, and the call needs no execution: it has a `record`, or was refused. */
  outcomeOf({ call, keys, repairKey }: PendingCall): { record?: RecordedStep } | undefined {
    const { job } = this.run.agent;
    if (repairKey !== undefined && this.isOwn(recordOf(job, 'repair', repairKey)?.number)) return undefined;
    let outcome: { record?: RecordedStep } | undefined;
    // If one of these calls has no outcome, the other calls may have had other keys.
    for (const [one, key] of keys) {
      const record = recordOf(job, `tool:${one.toolName}`, key);
      const question = recordedQuestion(job, { tool: one.toolName, toolCallId: key, arguments: undefined });
      if (!this.isOwn(isRefusal(question) ? question!.number : record?.number)) return undefined;
      if (one === call) outcome = record ? { record } : {};
    }
    return outcome;
  }

  /** Whether the step with this name and key has directly followed the response. */
  isFollowedBy(name: string, key: string): boolean {
    const { scope, currentRun } = this.run.agent.job;
    const later = currentRun.journal.steps.entries().filter(([, { number }]) => number > this.recordedAt);
    return later.find(([id]) => outerOf(id) === scope.id)?.[0] === scope.ids.peekStep(name, key);
  }

  /** Call when a schema rejects a part of which the journal has no verdict. */
  reject(part: string, error: unknown): void {
    // The model has already read the outcome of this turn.
    if (this.nextAt < Infinity) return;
    noteRejection(this.run.agent.job, `${this.step.id} ${part}`, error);
    this.doubt();
  }

  /** Holds the task or warns, if the handler then leaves the path of an earlier run. */
  doubt(): void {
    const { scope, currentRun } = this.run.agent.job;
    currentRun.changes.rejected(
      scope,
      this.step.id,
      `the recorded response of ${describeCall(this.step)} is no longer valid, although an earlier run has continued after it; ` +
        ACCEPT_STORED,
    );
  }

  private keysOf({ toolCallId }: ToolCall, calls: readonly ToolCall[]): Map<ToolCall, string> {
    const equal = calls.filter((one) => one.toolCallId === toolCallId);
    return new Map(this.run.nextKeys('tool', toolCallId, equal.length).map((key, at) => [equal[at]!, key]));
  }

  /** Call ids may repeat between turns, so only its position shows that a record belongs to this response. */
  private isOwn(event = 0): boolean {
    return this.recordedAt < event && event < this.nextAt;
  }
}

function normalized(input: string): string | undefined {
  try {
    return JSON.stringify(JSON.parse(input.trim() || '{}'));
  } catch {
    return undefined;
  }
}
