/** Runs a program without the adapter, with it, and with a crash after each step. */
import { inspect } from 'node:util';
import { expect } from '@jest/globals';
import { isStepCount } from 'ai';
import type { DurableOptions } from '../../../../src/client/ai-sdk/index.ts';
import { durable } from '../../../../src/client/ai-sdk/index.ts';
import type { Hub, TaskContext } from '../../../../src/client/index.ts';
import type { Harness, RunOptions } from '../../../../src/client/testing/index.ts';
import type { MockProvider, Script } from './provider.ts';

/** What a program gets in each run. */
export interface World {
  /** Adds the default model and a limit of turns, and calls `durable` if the trial has the adapter. */
  readonly adapt: <Settings>(settings: Settings, options?: DurableOptions) => Settings;
  readonly model: MockProvider['model'];
  /** Logs an effect, and returns its text. */
  readonly effect: (text: string) => string;
  /** Whether the handler runs again. Stands for whatever has changed meanwhile. */
  readonly isLaterRun: boolean;
  /** Undefined without the adapter. */
  readonly context: TaskContext | undefined;
}

export interface Program {
  readonly script: Script;
  /** Creates all its state, so that no run inherits any. */
  readonly run: (world: World) => unknown;
  /** The result without the adapter, or `{ thrown }`. */
  readonly result: unknown;
  /** The answer to each approval. */
  readonly answer?: unknown;
  /** A crash may cut off concurrent steps, each of which then runs a second time. */
  readonly isConcurrent?: boolean;
  /** Whether `make test-frameworks` runs it. */
  readonly isShort?: boolean;
  /** Whether an error ends the handler, instead of becoming the result. */
  readonly throws?: boolean;
}

/** Compares results, exceptions, requests and effects, and allows no replay warning. */
export async function expectSameBehavior(
  harness: Harness,
  provider: MockProvider,
  program: Program,
): Promise<void> {
  const plain = new Trial(provider, program);
  await plain.run((settings) => settings);
  expect(plain.result).toEqual(program.result);
  const expected = plain.facts();

  const undisturbed = new Trial(provider, program);
  const { steps, output, cost } = await undisturbed.runTask(harness);
  expect(undisturbed.facts()).toEqual(expected);
  expect(steps.length).toBeGreaterThan(0);

  for (let crashAfter = 1; crashAfter <= steps.length; crashAfter++) {
    const trial = new Trial(provider, program);
    const run = await trial.runTask(harness, { crashAfter });
    const facts = trial.facts();
    if (program.isConcurrent && crashAfter < steps.length) facts.calls = [...new Set(facts.calls)];
    expect({ crashAfter, ...facts }).toEqual({ crashAfter, ...expected });
    if (!program.isConcurrent) expect(run).toMatchObject({ output, cost });
  }
}

/** One run of a program to its end, which may take several runs of its handler. */
export class Trial {
  result: unknown;
  private readonly provider: MockProvider;
  private readonly program: Omit<Program, 'result'>;
  private readonly effects: string[] = [];
  private readonly warnings: string[] = [];
  private runs = 0;

  constructor(provider: MockProvider, program: Omit<Program, 'result'>) {
    this.provider = provider;
    this.program = program;
    provider.reset(program.script);
  }

  facts() {
    const calls = [...this.provider.requests, ...this.effects];
    const result = inspect(this.result, { depth: Infinity, sorted: true });
    return { result, calls: this.program.isConcurrent ? calls.sort() : calls, warnings: this.warnings };
  }

  async run(adapt: World['adapt'], context?: TaskContext): Promise<string> {
    const number = ++this.runs;
    const world: World = {
      adapt: (settings, options) =>
        adapt({ model: this.provider.model(), stopWhen: isStepCount(9), ...settings }, options),
      model: (id) => this.provider.model(id),
      effect: (text) => (this.effects.push(text), text),
      isLaterRun: number > 1,
      context,
    };
    const result = await Promise.resolve(this.program.run(world)).catch((error: Error) => {
      if (this.program.throws) throw error;
      return { thrown: `${error.constructor.name}: ${error.message}` };
    });
    if (number === this.runs) this.result = result;
    return 'ended';
  }

  /** `adapter` gives the function `durable` for a worker's hub. */
  runTask(harness: Harness, options: RunOptions = {}, adapter = (_hub: Hub) => durable) {
    const to = 'type:agent';
    const workers = (hub: Hub) =>
      hub.work(to, (_task, context) =>
        this.run((settings, own) => adapter(hub)(context, settings, { output: 'text', ...own }), context),
      );
    const log = (_fields: object, message: string) =>
      void (/^(replay warning|loose end)/.test(message) && this.warnings.push(message));
    const logger = { debug: log, info: log, warn: log, error: log };
    return harness.run(workers, { to }, { logger, answers: () => this.program.answer ?? true, ...options });
  }
}
