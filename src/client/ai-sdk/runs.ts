/** Gives the calls of each run of an agent the same names and keys in every run of the handler. */
import type { ModelMessage } from 'ai';
import { MAX_NAME_BYTES } from '../../wire/native/streams/step-events.ts';
import { shared } from '../base/brand.ts';
import type { Scope } from '../steps/scope.ts';
import { idOf } from '../subtasks/subtask-ids.ts';
import { BackgroundCalls } from './background-calls.ts';
import type { TappedTurn } from './output/tapped-turn.ts';
import type { RunInput } from './run-inputs.ts';
import {
  dataOfContexts,
  hasClient,
  HASH_DIGITS,
  inputOf,
  runsWithInput,
  sampledContexts,
} from './run-inputs.ts';
import { isHashable } from './samples.ts';
import type { Contexts } from './state.ts';
import { fingerprintOf } from './state-values.ts';
import type { Agent } from './steps.ts';
import { hold, inheritedOptions, notesOf, recordOf, refuse } from './steps.ts';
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
}

/** What the first model step of a run stores, so that later executions find the run. */
export interface RunHashes {
  /**
   * The hashes of its prompt: with its contexts, with those but without times, and alone. Large contexts may have the first
   * two twice: whole, and as samples.
   */
  readonly identity: readonly string[];
  readonly input: RunInput;
  /** The first two of those hashes and the input, for the contexts without their clients. Absent without contexts. */
  readonly data?: RunHashes | undefined;
}

/** A record without `input` has hashes of whole contexts. That of a step's timeout has no hashes. */
interface RecordedRun extends Partial<RunHashes> {
  readonly number: number;
  readonly identity: readonly string[];
  readonly isConcurrent: boolean;
}

/** A run that has begun in this execution. */
interface Claim {
  readonly hashes: RunHashes;
  readonly contexts: Contexts;
  /** The values of its contexts that no hash covers. */
  readonly unread: readonly unknown[];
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
  readonly background: BackgroundCalls = new BackgroundCalls(this);
  /** Whether its stream ends in a tap. Set at its first streamed call. */
  hasTap: boolean | undefined;
  /** Its current turn, if a tap emits the responses. */
  tapped: TappedTurn | undefined;
  /** The calls of its current turn that a person has refused, by their inputs, with the event numbers of the answers. */
  readonly refusals = new Map<unknown, number>();
  /** Set if its steps are known only after a wait for other runs. */
  readonly claiming: Promise<unknown> | undefined;
  private readonly runs: Runs;
  private prefix = '';
  /** The keys that approvals have named, by the input of the tool call, because a response may repeat a call id. */
  private readonly reservedKeys = new Map<unknown, string>();

  /** Without `given`, this stands for the approved calls in a prompt, which precede the first turn. */
  constructor(agent: Agent, given?: Start) {
    this.agent = { ...agent, options: { ...inheritedOptions(agent.job.scope), ...agent.options } };
    this.runs = runsOf(agent);
    // Replay version 1 does not number runs, so their model steps differ only by their order.
    const claim = given && !agent.job.beganInVersion1 ? this.runs.identify(given) : undefined;
    const number = claim ? this.runs.claim(claim) : 1;
    this.hashes = claim?.hashes;
    if (typeof number === 'number') this.prefix = prefixOf(agent, number);
    else this.claiming = number.then((found) => (this.prefix = prefixOf(agent, found)));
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
    const [name, key] = this.nextModelStep;
    // Like a step with a key, a run with a key is an item, so a loop may go on with the remaining ones.
    if (agent.options.key && this.modelCalls === 0)
      agent.job.scope.due?.called({ id: '', method: 'step', name, key });
    this.modelCalls++;
    // A background call may still wait for `toolCallConcurrency`.
    if (!this.background.hasOpenCalls) this.reservedKeys.clear();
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
  private readonly twins = new Map<string, Claim & { readonly number: number }>();
  private firstFree = 1;
  private searched = 0;
  private hasSamples = true;
  private hasWaitedInVain = false;

  constructor(agent: Agent) {
    this.agent = agent;
  }

  /** Equal prompts are counted, so that a run without a record does not take the record of a later one. */
  identify({ prompt, messages, contexts: given }: Start): Claim {
    this.search();
    const ofPrompt = fingerprintOf(prompt);
    const { host, deps } = this.agent.job.currentRun;
    const removeTimes = (text: string): string =>
      withoutTimes(text, host.origin.acceptedAtMs, deps.clock.now());
    const hashesWith = (each: object): string[] =>
      [fingerprintOf([ofPrompt, each]), fingerprintOf([prompt, each], removeTimes)].map(this.counted);
    const { contexts, skipped } = this.hasSamples ? sampledContexts(given) : { contexts: given, skipped: [] };
    const isWhole = skipped.length > 0 && isHashable(given);
    const hasContexts = [given.runtimeContext, given.toolsContext].some(
      (one) => Object.keys(one ?? {}).length > 0,
    );
    const data = hasContexts ? dataOfContexts(given) : undefined;
    const hashes = {
      identity: [...(isWhole ? hashesWith(given) : []), ...hashesWith(contexts), this.counted(ofPrompt)],
      input: inputOf(messages, contexts, removeTimes),
      data: data && { identity: hashesWith({ data }), input: inputOf(messages, data, removeTimes) },
    };
    return { hashes, contexts: given, unread: isWhole ? [] : skipped };
  }

  /** Returns the number of the run's record, or else the first free one. */
  claim(claim: Claim): number | Promise<number> {
    const { job, id, options } = this.agent;
    const { identity, data } = claim.hashes;
    while (this.claimed.has(this.firstFree)) this.firstFree++;
    this.search();
    const exact = this.recorded.get(identity[0]!);
    const known = [...identity.slice(0, -1), ...(data?.identity ?? []), identity.at(-1)!]
      .flatMap((hash) => this.byNumber.get(this.recorded.get(hash) ?? 0) ?? [])
      .filter(({ number }) => !this.claimed.has(number));
    const own = known.find((record) => this.isOwn(record, claim));
    const edited = known.length === 0 && this.byNumber.has(this.firstFree) ? this.withInput(claim) : [];
    const record = own ?? known[0] ?? edited[0] ?? this.byNumber.get(this.firstFree);
    if (!own && exact !== undefined && this.claimed.has(exact)) {
      const reason = `runs of an agent have started in another order, and one has got the responses of another; ${KEY_ADVICE}`;
      if (!job.currentRun.changes.holds) refuse(job, reason);
      hold(job, reason);
    } else if (record?.identity.length && !own && !isUnambiguous(edited) && !options.key) {
      if (!this.hasWaitedInVain) return this.claimLater(claim, record);
      const agent = id === '' ? 'an agent' : `the agent ${JSON.stringify(id)}`;
      if (job.currentRun.canSucceed)
        hold(
          job,
          `a run of ${agent} has another prompt or context than its record; if they vary on purpose, ${KEY_ADVICE} under a new version, and pass onChange: 'continue' for this task`,
        );
    }
    const number = record?.number ?? this.firstFree;
    this.checkTwin(claim, number);
    this.claimed.add(number);
    return number;
  }

  /** The record may be that of a concurrent run, which this time starts after a run without a record. */
  private async claimLater(claim: Claim, { number, isConcurrent }: RecordedRun): Promise<number> {
    const { scope, currentRun } = this.agent.job;
    const [name, key] = modelStepOf(this.agent, prefixOf(this.agent, number), 1);
    const step = { id: '', method: 'step', name, key, isConcurrent } as const;
    if (await currentRun.changes.until(scope, () => (this.claimed.has(number) ? undefined : step)))
      this.hasWaitedInVain = true;
    return this.claim(claim);
  }

  /** Where the hashes may include a cache or a client, a prompt that only one run had is enough to recognize that run. */
  private isOwn(record: RecordedRun, { hashes: { identity, data }, contexts }: Claim): boolean {
    const own = [...identity, ...(data?.identity ?? [])];
    if ([...record.identity.slice(0, 2), ...(record.data?.identity ?? [])].some((one) => own.includes(one)))
      return true;
    if (record.identity.at(-1) !== identity.at(-1)) return false;
    if (!record.data && hasClient(contexts)) return true;
    return this.agent.options.state === false && !this.recorded.has(`${hashOf(identity.slice(-1))}#2`);
  }

  /** Only their order tells runs apart if their contexts differ in a part of which the journal has no hash. */
  private checkTwin(claim: Claim, number: number): void {
    const { identity } = claim.hashes;
    const sample = hashOf(identity.slice(-USUAL_HASHES));
    const twin = this.twins.get(sample);
    this.twins.set(sample, { ...claim, number });
    const isUnread = twin?.unread.some((one, at) => one !== claim.unread[at]);
    if (twin === undefined || (!isUnread && hashOf(twin.hashes.identity) === hashOf(identity))) return;
    const records = [number, twin.number].flatMap((one) => this.byNumber.get(one) ?? []);
    const reason = `runs differ only in large values of their contexts, so they may get each other's results; ${KEY_ADVICE}`;
    if (records.some((one) => one.identity.length <= USUAL_HASHES)) hold(this.agent.job, reason);
    else if (isUnread) refuse(this.agent.job, reason);
  }

  private withInput({ hashes: { input, data } }: Claim): RecordedRun[] {
    const unclaimed = [...this.byNumber.values()].filter(({ number }) => !this.claimed.has(number));
    const runs = runsWithInput(unclaimed, input, (one) => one.input);
    return runs.length > 0 || !data ? runs : runsWithInput(unclaimed, data.input, (one) => one.data?.input);
  }

  private readonly counted = (hash: string): string => {
    const occurrence = (this.occurrences.get(hash) ?? 0) + 1;
    this.occurrences.set(hash, occurrence);
    return `${hash.slice(0, HASH_DIGITS)}#${occurrence}`;
  };

  private search(): void {
    const { agent } = this;
    for (let end = this.firstFree + MAX_GAP; this.searched < end;) {
      const number = ++this.searched;
      const record = recordOf(agent.job, ...modelStepOf(agent, prefixOf(agent, number), 1));
      if (record === undefined) continue;
      end = number + MAX_GAP;
      const { identity = [], input, data }: Partial<RunHashes> = notesOf(record);
      this.hasSamples &&= identity.length === 0 || input !== undefined;
      for (const hash of [...identity, ...(data?.identity ?? [])])
        if (!this.recorded.has(hash)) this.recorded.set(hash, number);
      this.byNumber.set(number, {
        number,
        identity,
        ...(input && { input }),
        data,
        isConcurrent: record.concurrent,
      });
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
