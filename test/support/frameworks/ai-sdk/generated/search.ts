/** Compares generated programs with themselves without the adapter, and shrinks a case that differs. */
import { expect } from '@jest/globals';
import { toolStep } from '../../../../../src/client/ai-sdk/index.ts';
import { RetryLater } from '../../../../../src/client/index.ts';
import type { Harness } from '../../../../../src/client/testing/index.ts';
import fc from '../../../fast-check.ts';
import type { World } from '../differential.ts';
import { Trial } from '../differential.ts';
import type { MockProvider, Script } from '../provider.ts';
import type { Agent, Case } from './cases.ts';
import { cases, simplificationsOf } from './cases.ts';
import { answerTo, GeneratedProgram, isConcurrent, replyTo } from './program.ts';
import type { ReleaseWorkers } from './release.ts';
import { Time } from './time.ts';

/** Where the tasks of a search run. */
export interface Setup {
  readonly provider: MockProvider;
  readonly harness: Harness;
  /** Without it, no case begins on a release. */
  readonly release?: ReleaseWorkers;
}

/** No script has this status, so the program knows the outage from the model's own errors. */
const OUTAGE = 529;
const { AGENT_SEEDS, AGENT_CASES = 10, AGENT_CASE } = process.env;
const SHRINKING_MS = 120_000;

/** The timeout of a test that calls {@link search}. */
export const SEARCH_TIMEOUT_MS = 3 * SHRINKING_MS;

/** The seeds in `AGENT_SEEDS`, such as `7` or `7-20`, or else the given ones. */
export function seedsOr(fixed: string): number[] {
  const [first, last = first] = (AGENT_CASE ? '0' : (AGENT_SEEDS ?? fixed)).split('-').map(Number);
  return Array.from({ length: last - first + 1 }, (_, at) => first + at);
}

/** @throws an error with `command` for the shrunk case. `AGENT_CASE` replaces the seed's cases. */
export async function search(
  seed: number,
  command: string,
  check: (given: Case) => Promise<void>,
): Promise<void> {
  const errorOf = (given: Case) =>
    check(given).then(
      () => undefined,
      (error: Error) => error,
    );
  if (AGENT_CASE) return check(JSON.parse(AGENT_CASE));
  for (const given of fc.sample(cases, { seed, numRuns: Number(AGENT_CASES), unbiased: true })) {
    const first = await errorOf(given);
    if (!first) continue;
    const [shrunk, { message }] = await shrink(given, first, errorOf);
    throw new Error(`Repeat it with: AGENT_CASE='${JSON.stringify(shrunk)}' ${command}\n\n${message}`);
  }
}

/** Takes each simplification that still fails. fast-check would simplify every field of an agent before it drops that agent. */
async function shrink(given: Case, error: Error, errorOf: (given: Case) => Promise<Error | undefined>) {
  const endMs = performance.now() + SHRINKING_MS;
  for (let at = 0, misses = 0; performance.now() < endMs;) {
    const candidates = simplificationsOf(given);
    if (misses >= candidates.length) break;
    const candidate = candidates[(at %= candidates.length)];
    const found = await errorOf(candidate);
    if (found) [given, error, misses] = [candidate, found, 0];
    else [at, misses] = [at + 1, misses + 1];
  }
  return [given, error] as const;
}

/** Runs the case without the adapter, with it, and with its disturbance. */
export async function expectSameOutcome(setup: Setup, given: Case): Promise<void> {
  const { crashAt, errorAt } = given.disturbance;
  const beginsOnRelease =
    setup.release && given.disturbance.beginsOnRelease && !meetsFaultOf(setup.release, given);
  const plain = new GeneratedTrial(setup, given);
  const expected = await plain.runPlain();
  const undisturbed = new GeneratedTrial(setup, given);
  const { facts, steps } = await undisturbed.runTask();
  expect(facts).toEqual(expected);
  if (crashAt === undefined && errorAt === undefined && !beginsOnRelease) return;

  const disturbed = new GeneratedTrial(
    setup,
    given,
    errorAt === undefined ? undefined : errorAt % plain.points,
  );
  const crashAfter = crashAt === undefined ? undefined : (crashAt % steps) + 1;
  if (beginsOnRelease) setup.release.beginNextTask(given.program.releaseHasDefaults ? '0.5' : undefined);
  expect({ crashAfter, ...(await disturbed.runTask(crashAfter)).facts }).toEqual({ crashAfter, ...expected });
}

class GeneratedTrial {
  /** How many model calls, tool calls and places in the handler could have failed so far. */
  points = 0;
  private readonly setup: Setup;
  private readonly given: Case;
  private readonly errorAt: number | undefined;
  private readonly time = new Time();
  private readonly trial: Trial;
  private readonly repeats = new Map<string, number>();
  private readonly firstFailures = new Map<string, number>();
  private runs = 0;
  private readonly keys = new Set<string>();
  /** The model whose provider is down until the handler runs again. */
  private down: string | undefined;

  constructor(setup: Setup, given: Case, errorAt?: number) {
    this.setup = setup;
    this.given = given;
    this.errorAt = errorAt;
    this.trial = new Trial(setup.provider, {
      script: this.script,
      run: (world) => this.run(world),
      throws: true,
    });
  }

  async runPlain() {
    using _time = this.time;
    await this.trial.run((settings) => settings);
    return this.facts();
  }

  async runTask(crashAfter?: number) {
    using _time = this.time;
    const { steps } = await this.trial.runTask(
      this.setup.harness,
      {
        crashAfter,
        answers: (question) => answerTo(this.given, Buffer.from(question.payload).toString()),
      },
      this.setup.release?.adapterOf,
    );
    return { facts: this.facts(), steps: steps.length };
  }

  private readonly script: Script = (request) => {
    const { model, seed, turn, results } = request;
    // The provider's own count would start anew with the time in a prompt.
    const key = JSON.stringify([model, seed, turn, results]);
    const repeats = this.repeats.get(key) ?? 0;
    if (repeats === 0 && this.points++ === this.errorAt) this.down = model;
    if (repeats === 0 && this.down === model) return { status: OUTAGE, isUncounted: true };
    this.repeats.set(key, repeats + 1);
    const reply = replyTo(this.given, this.time, { ...request, repeats });
    // After an error of the handler, its last failed calls run again.
    const failure = `${key} ${reply.status ?? reply.fault}`;
    if ((reply.status || reply.fault) && !this.firstFailures.has(failure))
      this.firstFailures.set(failure, this.runs);
    return { ...reply, isUncounted: (this.firstFailures.get(failure) ?? this.runs) < this.runs };
  };

  private run(world: World): Promise<unknown> {
    this.down = undefined;
    this.runs++;
    if (world.isLaterRun && this.given.disturbance.isHourLater) this.time.skipHour();
    // A concurrent tool that was cut off may run again, but only with the same idempotency key.
    const effect = (text: string) => {
      if (!world.context || !isConcurrent(this.given) || text.startsWith('saved')) return world.effect(text);
      const key = `${toolStep().idempotencyKey} ${text}`;
      if (!this.keys.has(key)) world.effect(text);
      this.keys.add(key);
      return text;
    };
    const mayFail = (place: string) => {
      if (this.points++ === this.errorAt && !isKnownLimit(this.given, place))
        throw place === 'tool' ? new RetryLater(1) : new Error(`${OUTAGE}`);
    };
    const isPassing = (error) =>
      error instanceof RetryLater || String(error.message).includes(`status ${OUTAGE}`);
    return new GeneratedProgram(
      this.given,
      { ...world, effect },
      { time: this.time, mayFail, isPassing },
    ).run();
  }

  private facts() {
    const { calls, ...facts } = this.trial.facts();
    const all = calls.map((call) => (isRequest(call) ? shortened(call) : call));
    if (!isConcurrent(this.given)) return { ...facts, calls: all };
    return { ...facts, calls: all.filter((call, at) => !isRequest(call) || all.indexOf(call) === at).sort() };
  }
}

/** Release 0.7.0 does not record a timeout during a tool, and starts queued tools after a passing error. */
function meetsFaultOf({ version }: ReleaseWorkers, { main, inner, program, disturbance }: Case): boolean {
  const meetsFault = ({ timeout, ending, secondEnding, toolCallConcurrency }: Agent = {}) =>
    (timeout && [ending, secondEnding].includes('hang')) ||
    (toolCallConcurrency && disturbance.errorAt !== undefined);
  return version === '0.7.0' && [main, inner, program.fallback, program.second].some(meetsFault);
}

/** Whether docs/reference/adapters.md excludes a passing error at this place. */
function isKnownLimit(given: Case, place: string): boolean {
  const { main, inner, program } = given;
  const outer = [main, program.fallback, program.second];
  if (place === 'tool') return Boolean(inner.approval) && isConcurrent(given);
  return outer.some(
    (agent) => agent?.isStreamed && agent.timeout && [agent.ending, agent.secondEnding].includes('stall'),
  );
}

const isRequest = (call: string) => call.startsWith('{');

/** Omits the time in a prompt, the call ids, which the provider's package may have generated, and the long schemas. */
function shortened(request: string): string {
  const omitted = ['id', 'tool_call_id', 'tools', 'json_schema'];
  const json = JSON.stringify(JSON.parse(request), (name, value) =>
    omitted.includes(name) ? undefined : value,
  );
  return json.replace(/It is [^"]+/, '').replaceAll(/[\\"]/g, '');
}
