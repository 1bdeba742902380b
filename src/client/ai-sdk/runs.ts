/** Gives the calls of each run of an agent the same names and keys in every run of the handler. */
import type { ModelMessage } from 'ai';
import { MAX_NAME_BYTES } from '../../wire/native/streams/step-events.ts';
import { shared } from '../base/brand.ts';
import type { Scope } from '../steps/scope.ts';
import { idOf } from '../subtasks/subtask-ids.ts';
import type { TappedTurn } from './output/tapped-turn.ts';
import type { RunInput } from './run-inputs.ts';
import { HASH_DIGITS, inputOf, runsWithInput, sampledContexts } from './run-inputs.ts';
import { isHashable } from './samples.ts';
import type { Contexts } from './state.ts';
import { fingerprintOf } from './state-values.ts';
import type { Agent } from './steps.ts';
import { hold, holdOrRefuse, inheritedOptions, notesOf, recordOf, refuse, warn } from './steps.ts';
import { withoutTimes } from './times.ts';

/** Runs that were cut off in their first call have no record, so the search for records passes this many gaps. */
const MAX_GAP = 64;
const USUAL_HASHES = 3;
const KEY_ADVICE = 'give each run its own key: durable(context, settings, { key })';

/** What tells a run apart from others. */
interface Start {
  readonly prompt: unknown;
  readonly messages: readonly ModelMessage[];
  readonly contexts: Contexts;
  /** Set if `contexts` has samples, unless the whole contexts are too large for a hash. */
  readonly wholeContexts?: Contexts | undefined;
  /** The values of which `contexts` has only excerpts. */
  readonly skipped?: readonly unknown[];
  /** Its tools' functions, which no hash covers. */
  readonly unread: readonly unknown[];
}

/** What the first model step of a run stores, so that later executions find the run. */
export interface RunHashes {
  /**
   * The hashes of its prompt: with its contexts, with those but without times, and alone. Large contexts may have the first
   * two twice: whole, and as samples.
   */
  readonly identity: readonly string[];
  readonly input: RunInput;
}

interface RecordedRun {
  readonly number: number;
  readonly identity: readonly string[];
  /** A record without it has hashes of whole contexts. */
  readonly input: RunInput | undefined;
  readonly isConcurrent: boolean;
}

/** By scope, because a later run skips the calls inside a finished step. */
const runsByScope = shared('runsByScope', () => new WeakMap<Scope, Map<string, Runs>>());

/** One call of `generateText` or `streamText`. */
export class AgentRun {
  readonly agent: Agent;
  readonly hashes: RunHashes | undefined;
  /** Those of its current turn. */
  contexts: Contexts = {};
  modelCalls = 0;
  isStreamed = false;
  /** The program's signal with the run's timeouts. */
  signal: AbortSignal | undefined;
  timeout: { readonly error: Error; readonly stored: Promise<unknown> } | undefined;
  /** Set by a tool's error that ends the run, after which `toolCallConcurrency` would start further tools. */
  interruption: object | undefined;
  readonly toolSteps = new Set<string>();
  /** Whether its stream ends in a tap. Set at its first streamed call. */
  hasTap: boolean | undefined;
  /** Its current turn, if a tap emits the responses. */
  tapped: TappedTurn | undefined;
  /** The calls of its current turn that a person has refused, by their inputs, with the event numbers of the answers. */
  readonly refusals = new Map<unknown, number>();
  private readonly runs: Runs;
  private readonly prefix: string;
  /** The keys that approvals have named, by the input of the tool call, because a response may repeat a call id. */
  private readonly reservedKeys = new Map<unknown, string>();

  /** Without `given`, this stands for the approved calls in a prompt, which precede the first turn. */
  constructor(agent: Agent, given?: Start) {
    this.agent = { ...agent, options: { ...inheritedOptions(agent.job.scope), ...agent.options } };
    this.runs = runsOf(agent);
    // Replay version 1 does not number runs, so their model steps differ only by their order.
    const start = given && !agent.job.beganInVersion1 ? this.runs.bounded(given) : undefined;
    this.hashes = start && this.runs.identify(start);
    this.prefix = prefixOf(agent, start && this.hashes ? this.runs.claim(this.hashes, start) : 1);
  }

  /** The name and the key of its next model step. */
  get nextModelStep(): [string, string] {
    return modelStepOf(this.agent, this.prefix, this.modelCalls + 1);
  }

  /** Call before a model step, and call the result after that step. */
  beginModelCall(turn: number, signal: AbortSignal): () => void {
    const { runs, agent } = this;
    const overlaps = runs.running?.aborted === false || (turn > 0 && runs.last !== this);
    if (overlaps && agent.job.beganInVersion1)
      refuse(
        agent.job,
        `two agents run concurrently in a journal that has begun with replay version 1; ${KEY_ADVICE}`,
      );
    this.modelCalls++;
    this.reservedKeys.clear();
    this.refusals.clear();
    runs.last = this;
    runs.running = signal;
    return () => {
      if (runs.running === signal) runs.running = undefined;
    };
  }

  /** Call with an error that ends the run. `consumeStream` hides such an error from the program. */
  noteFailure(error: unknown, overridesResult = false): void {
    const { scope } = this.agent.job;
    if (this.isStreamed && !scope.streamFailure?.overridesResult)
      scope.streamFailure = { error, overridesResult };
  }

  /** A key that differs from those of other runs. */
  keyOf(text: string): string {
    return shortened(this.qualified(text));
  }

  /** Returns a key that no other call of this kind has. Some providers repeat their call ids in every turn. */
  uniqueKey(kind: string, toolCallId: string): string {
    const key = this.freeKeys(kind, toolCallId).next().value;
    this.runs.usedKeys.add(`${kind} ${key}`);
    return shortened(key);
  }

  /** The keys that {@link uniqueKey} would return next. */
  nextKeys(kind: string, toolCallId: string, count: number): string[] {
    return [...this.freeKeys(kind, toolCallId).take(count).map(shortened)];
  }

  /** Returns the key that {@link takeKey} will give to this tool call. */
  reserveKey(toolCallId: string, input: unknown): string {
    const key = this.uniqueKey('tool', toolCallId);
    this.reservedKeys.set(input, key);
    return key;
  }

  /** The key of the step of a tool call. */
  takeKey(toolCallId: string, input: unknown): string {
    const key = this.reservedKeys.get(input) ?? this.uniqueKey('tool', toolCallId);
    this.reservedKeys.delete(input);
    return key;
  }

  private *freeKeys(kind: string, toolCallId: string): Generator<string, never> {
    const first = this.qualified(toolCallId);
    for (let number = 1; ; number++) {
      const key = number === 1 ? first : `${first}#${number}`;
      if (!this.runs.usedKeys.has(`${kind} ${key}`)) yield key;
    }
  }

  private qualified(text: string): string {
    return this.prefix + (this.agent.id === '' ? text : `${this.agent.id}:${text}`);
  }
}

/** The runs with one id and one key, in one execution of a handler or of a step's body. */
class Runs {
  readonly usedKeys = new Set<string>();
  /** For replay version 1: the run with the latest model call, and the signal of that call until its end. */
  last: AgentRun | undefined;
  running: AbortSignal | undefined;
  private readonly agent: Agent;
  private readonly occurrences = new Map<string, number>();
  /** The number that each hash had in earlier executions. */
  private readonly recorded = new Map<string, number>();
  private readonly byNumber = new Map<number, RecordedRun>();
  private readonly claimed = new Set<number>();
  /** The latest run with each prompt and each sample of the contexts. */
  private readonly twins = new Map<string, Start & { readonly number: number; readonly hash: string }>();
  private firstFree = 1;
  private searched = 0;

  constructor(agent: Agent) {
    this.agent = agent;
  }

  /** Adds the samples of large contexts. A task whose records have no hashes of samples continues without them. */
  bounded(start: Start): Start {
    this.search();
    if (this.byNumber.values().some(({ input }) => input === undefined)) return start;
    const { contexts, skipped } = sampledContexts(start.contexts);
    const wholeContexts = skipped.length > 0 && isHashable(start.contexts) ? start.contexts : undefined;
    return { ...start, contexts, wholeContexts, skipped };
  }

  /** Equal prompts are counted, so that a run without a record does not take the record of a later one. */
  identify({ prompt, messages, contexts, wholeContexts }: Start): RunHashes {
    const ofPrompt = fingerprintOf(prompt);
    const { host, deps } = this.agent.job.currentRun;
    const removeTimes = (text: string): string =>
      withoutTimes(text, host.origin.acceptedAtMs, deps.clock.now());
    const withContexts = (wholeContexts ? [wholeContexts, contexts] : [contexts]).flatMap((each) => [
      fingerprintOf([ofPrompt, each]),
      fingerprintOf([prompt, each], removeTimes),
    ]);
    const identity = [...withContexts, ofPrompt].map((hash) => {
      const occurrence = (this.occurrences.get(hash) ?? 0) + 1;
      this.occurrences.set(hash, occurrence);
      return `${hash.slice(0, HASH_DIGITS)}#${occurrence}`;
    });
    return { identity, input: inputOf(messages, contexts, removeTimes) };
  }

  /** Returns the recorded number of a run, or else the first free one. */
  claim({ identity, input }: RunHashes, start: Start): number {
    const { job } = this.agent;
    while (this.claimed.has(this.firstFree)) this.firstFree++;
    this.search();
    const known = identity.map((hash) => this.recorded.get(hash)).find(Boolean);
    const edited = known === undefined && this.byNumber.has(this.firstFree) ? this.unclaimedWith(input) : [];
    const number = known ?? edited[0]?.number ?? this.firstFree;
    if (this.claimed.has(number)) {
      holdOrRefuse(
        job,
        `runs of an agent have started in another order, and one has got the responses of another; ${KEY_ADVICE}`,
      );
      return this.firstFree;
    }
    const isRecognized = this.isOwn(this.byNumber.get(number), identity) || isUnambiguous(edited);
    if (!isRecognized && !this.agent.options.key && this.byNumber.has(number))
      warn(
        job,
        `a run gets the recorded responses to another prompt or context; read what these depend on in a step, or ${KEY_ADVICE}`,
        'changed',
      );
    this.checkTwin(start, identity, number);
    this.claimed.add(number);
    return number;
  }

  /** With `state: false`, a context may have a cache. So a prompt that only one run had is enough to recognize that run. */
  private isOwn(record: RecordedRun | undefined, identity: readonly string[]): boolean {
    const isPromptUnique = !this.recorded.has(`${hashOf(identity.slice(-1))}#2`);
    const count = this.agent.options.state === false && isPromptUnique ? Infinity : 2;
    return record?.identity.slice(0, count).some((one) => identity.includes(one)) === true;
  }

  /** Only their order tells runs apart if their contexts differ in a part of which the journal has no hash. */
  private checkTwin(start: Start, identity: readonly string[], number: number): void {
    const { job } = this.agent;
    const [hash, sample] = [hashOf(identity), hashOf(identity.slice(-USUAL_HASHES))];
    const twin = this.twins.get(sample);
    this.twins.set(sample, { ...start, number, hash });
    if (twin === undefined) return;
    const records = [number, twin.number].flatMap((one) => this.byNumber.get(one) ?? []);
    const reason = `runs differ only in large values of their contexts, so they may get each other's results; ${KEY_ADVICE}`;
    const differs = start.wholeContexts
      ? twin.hash !== hash
      : twin.skipped?.some((one, at) => one !== start.skipped![at]);
    if (differs && records.some((one) => one.identity.length <= USUAL_HASHES)) hold(job, reason);
    else if (differs && !start.wholeContexts) refuse(job, reason);
    else if (!differs && records.length > 0 && twin.unread.some((one, at) => one !== start.unread[at]))
      warn(
        job,
        `runs differ only in their tools, so they may get each other's results; ${KEY_ADVICE}`,
        'keys',
      );
  }

  private unclaimedWith(input: RunInput): RecordedRun[] {
    return runsWithInput(
      [...this.byNumber.values()].filter(({ number }) => !this.claimed.has(number)),
      input,
    );
  }

  private search(): void {
    const { agent } = this;
    for (let end = this.firstFree + MAX_GAP; this.searched < end;) {
      const number = ++this.searched;
      const record = recordOf(agent.job, ...modelStepOf(agent, prefixOf(agent, number), 1));
      if (record === undefined) continue;
      end = number + MAX_GAP;
      const { identity = [], input }: Partial<RunHashes> = notesOf(record);
      for (const hash of identity) if (!this.recorded.has(hash)) this.recorded.set(hash, number);
      this.byNumber.set(number, { number, identity, input, isConcurrent: record.concurrent });
    }
  }
}

/** Example: two reviewers read one text concurrently. After an edit, only their order tells them apart, and that may vary. */
function isUnambiguous([first, ...others]: readonly RecordedRun[]): boolean {
  return (
    first !== undefined &&
    !others.some((one) => one.isConcurrent && hashOf(one.identity) !== hashOf(first.identity))
  );
}

function hashOf([exact = '']: readonly string[]): string {
  return exact.slice(0, HASH_DIGITS);
}

function runsOf(agent: Agent): Runs {
  const { scope } = agent.job;
  const name = JSON.stringify([agent.id, agent.options.key ?? '']);
  const byName = runsByScope.get(scope) ?? new Map<string, Runs>();
  const runs = byName.get(name) ?? new Runs(agent);
  runsByScope.set(scope, byName.set(name, runs));
  return runs;
}

function prefixOf({ options: { key } }: Agent, number: number): string {
  const name = (key ? `@${encodeURIComponent(key)}` : '') + (number > 1 ? `#${number}` : '');
  return name && `${name}/`;
}

function modelStepOf({ id }: Agent, prefix: string, call: number): [string, string] {
  return [id === '' ? 'model' : `model:${id}`, prefix && shortened(`${prefix}${call}`)];
}

function shortened(key: string): string {
  return Buffer.byteLength(key) > MAX_NAME_BYTES ? idOf([key]) : key;
}
