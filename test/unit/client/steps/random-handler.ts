/** Random handlers with steps and waits, and the output that an undisturbed run of each has. */
import type { TaskContext } from '../../../../src/client/index.ts';
import { StepError } from '../../../../src/client/index.ts';
import type { Clock } from '../../../../src/std/clock.ts';
import type { SeededRandom } from '../../../support/random.ts';

/** `flaky` throws the first time that it is reached. `pause` lets other branches and the connection run. */
export type Instruction = { readonly name: string } & (
  | { readonly do: 'emit' | 'ask' | 'sleep' | 'flaky' | 'pause' }
  | { readonly do: 'step'; readonly body: Program; readonly isCaught: boolean }
  | { readonly do: 'parallel'; readonly branches: readonly Program[] }
);

export type Program = readonly Instruction[];

interface Place {
  readonly depth: number;
  readonly isInStep: boolean;
  /** False where an error would be caught, or where another branch could ask after the output of a failed step. */
  readonly mayFail: boolean;
}

/** Every name is unique, and is the position of its instruction. */
export function randomProgram(
  random: SeededRandom,
  prefix = '',
  place: Place = { depth: 0, isInStep: false, mayFail: true },
): Program {
  const { depth, isInStep, mayFail } = place;
  const kinds: Instruction['do'][] = ['emit', 'emit', 'emit'];
  kinds.push(...(isInStep ? (['pause'] as const) : (['ask', 'sleep'] as const)));
  if (depth < 3) kinds.push('step', 'step', 'step', 'parallel');
  if (mayFail) kinds.push('flaky');
  return Array.from({ length: 1 + random.below(depth === 0 ? 8 : 4) }, (_, index) => {
    const name = `${prefix}${index}`;
    const kind = kinds[random.below(kinds.length)]!;
    if (kind === 'step') {
      const isCaught = random.chance(0.2);
      const inner = { depth: depth + 1, isInStep: true, mayFail: mayFail && !isCaught };
      return { do: kind, name, isCaught, body: randomProgram(random, `${name}.`, inner) };
    }
    if (kind !== 'parallel') return { do: kind, name };
    const inner = { depth: depth + 1, isInStep, mayFail: mayFail && isInStep };
    return {
      do: kind,
      name,
      branches: ['a', 'b'].map((one) => randomProgram(random, `${name}${one}`, inner)),
    };
  });
}

/** The chunks of an undisturbed run, if the branches run one after the other. */
export function chunksOf(program: Program, branchOrder: 'forward' | 'backward'): string[] {
  return program.flatMap((instruction) => {
    if (instruction.do === 'step') return chunksOf(instruction.body, branchOrder);
    if (instruction.do !== 'parallel') return instruction.do === 'emit' ? [instruction.name] : [];
    const { branches } = instruction;
    return (branchOrder === 'forward' ? branches : branches.toReversed()).flatMap((one) =>
      chunksOf(one, branchOrder),
    );
  });
}

/** Runs programs, and remembers across runs what they have done. */
export class Interpreter {
  /** The idempotency keys that the body of each step has got. */
  readonly keys = new Map<string, Set<string>>();
  /** What went wrong. A handler can't assert, because its errors only fail an attempt. */
  readonly violations: string[] = [];
  private readonly failed = new Set<string>();
  private readonly clock: Clock;
  private readonly hasSucceeded: (step: string) => boolean;

  constructor(clock: Clock, hasSucceeded: (step: string) => boolean) {
    this.clock = clock;
    this.hasSucceeded = hasSucceeded;
  }

  async run(program: Program, context: TaskContext): Promise<void> {
    for (const instruction of program) await this.execute(instruction, context);
  }

  private async execute(instruction: Instruction, context: TaskContext): Promise<unknown> {
    const { name } = instruction;
    switch (instruction.do) {
      case 'emit':
        return context.emit(name);
      case 'ask':
        return this.expectName(name, await context.ask(name));
      case 'sleep':
        return context.sleep(1, { key: name });
      case 'pause':
        return new Promise<void>((resolve) => this.clock.soon(resolve));
      case 'flaky':
        if (this.failed.has(name)) return;
        this.failed.add(name);
        throw new Error('flaky');
      case 'parallel':
        return this.runAll(instruction.branches, context);
      case 'step':
        return this.step(instruction, context).catch((error: unknown) => {
          if (!(error instanceof StepError && error.message === `expected in ${name}`)) throw error;
        });
    }
  }

  private async runAll(branches: readonly Program[], context: TaskContext): Promise<void> {
    const outcomes = await Promise.allSettled(branches.map((branch) => this.run(branch, context)));
    const errors = outcomes.flatMap((outcome) => (outcome.status === 'rejected' ? [outcome.reason] : []));
    if (errors.length > 0) throw new AggregateError(errors);
  }

  private async step(
    { name, body, isCaught }: Instruction & { do: 'step' },
    context: TaskContext,
  ): Promise<void> {
    const result = await context.step(name, async ({ idempotencyKey }) => {
      if (this.hasSucceeded(name)) this.violations.push(`the finished step ${name} runs again`);
      this.keys.set(name, (this.keys.get(name) ?? new Set<string>()).add(idempotencyKey));
      await this.run(body, context);
      if (isCaught) throw new Error(`expected in ${name}`);
      return name;
    });
    this.expectName(name, result);
  }

  private expectName(name: string, value: unknown): void {
    if (value !== name) this.violations.push(`${name} has got ${JSON.stringify(value)}`);
  }
}
