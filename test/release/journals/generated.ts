/** Generated handlers that use only the API of replay version 1, with a model of what they must do. */
import fc from '../../support/fast-check.ts';
import type { TaskContext } from '../../../src/client/index.ts';

/** A step is `plain`, emits its label, has an inner step, or fails and has a fallback. */
type StepKind = 'plain' | 'emitting' | 'nested' | 'failing';

export type Operation =
  | { kind: 'step'; step: StepKind }
  | { kind: 'parallel'; branches: StepKind[][] }
  | { kind: 'emit' | 'ask' | 'unanswered' | 'receive' | 'sleep' | 'request' | 'failAttempt' };

const TEXT = { type: 'string' };

const quietStep = fc.constantFrom<StepKind>('plain', 'nested', 'failing');

export const operations: fc.Arbitrary<Operation[]> = fc.array(
  fc.oneof(
    fc.record({
      kind: fc.constant('step' as const),
      step: fc.oneof(quietStep, fc.constant('emitting' as const)),
    }),
    fc.record({
      kind: fc.constant('parallel' as const),
      branches: fc.array(fc.array(quietStep, { minLength: 1, maxLength: 2 }), { minLength: 2, maxLength: 3 }),
    }),
    fc.record({ kind: fc.constantFrom('emit', 'emit', 'request', 'failAttempt') }),
    fc.record({ kind: fc.constantFrom('ask', 'ask', 'unanswered', 'receive', 'sleep') }),
  ),
  { minLength: 4, maxLength: 10 },
);

/** What a handler does outside the journal. */
export interface World {
  /** Resolves with the label. */
  effect(label: string, key: string): Promise<string>;
  /** The indexes of the operations that have failed an attempt. */
  readonly failed: Set<number>;
}

/** Runs the operations. The sub-tasks go to the mailbox `echo`. */
export async function interpret(program: readonly Operation[], context: TaskContext, world: World) {
  /** Concurrent steps with one name need keys in replay version 1. */
  async function step(kind: StepKind, label: string, key?: string): Promise<string> {
    const body = async ({ idempotencyKey }): Promise<string> => {
      if (kind === 'emitting') await context.emit(`${label} `);
      if (kind === 'nested') await step('plain', `${label}/inner`);
      const value = await world.effect(label, idempotencyKey);
      if (kind === 'failing') throw new Error('refused');
      return value;
    };
    try {
      return await context.step('work', body, { key });
    } catch (error) {
      if (kind !== 'failing' || !String(error).includes('refused')) throw error;
      return step('plain', `${label}/fallback`, key && `${key}/fallback`);
    }
  }

  async function branch(steps: readonly StepKind[], label: string): Promise<string[]> {
    const values: string[] = [];
    for (const [at, kind] of steps.entries())
      values.push(await step(kind, `${label}.${at}`, `${label}.${at}`));
    return values;
  }

  function timeOut(error: Error): string {
    if (error.name !== 'AnswerTimeout') throw error;
    return 'timeout';
  }

  const values: unknown[] = [];
  for (const [at, operation] of program.entries()) {
    const { kind } = operation;
    if (kind === 'step') values.push(await step(operation.step, `${at}`));
    else if (kind === 'parallel')
      values.push(
        await Promise.all(operation.branches.map((steps, index) => branch(steps, `${at}.${index}`))),
      );
    else if (kind === 'emit') await context.emit(`${at} `);
    else if (kind === 'ask') values.push(await context.ask(`${at}?`, { answer: TEXT }));
    else if (kind === 'unanswered')
      values.push(await context.ask('silence', { answer: TEXT, timeoutMs: 20 }).catch(timeOut));
    else if (kind === 'receive') values.push(await context.receive('mail'));
    else if (kind === 'sleep') await context.sleep(5);
    else if (kind === 'request')
      values.push((await context.request({ to: 'echo', payload: `${at}` })).text());
    else if (!world.failed.has(at)) {
      world.failed.add(at);
      throw new Error('try again');
    }
  }
  return values;
}

/** What an undisturbed run does. The inputs `mail` are the indexes of their operations. */
export function modelOf(program: readonly Operation[]) {
  const model = { result: [] as unknown[], text: '', questions: [] as string[], effects: [] as string[] };
  const step = (kind: StepKind, label: string): string => {
    if (kind === 'emitting') model.text += `${label} `;
    model.effects.push(label);
    if (kind === 'nested') step('plain', `${label}/inner`);
    return kind === 'failing' ? step('plain', `${label}/fallback`) : label;
  };
  for (const [at, operation] of program.entries()) {
    const { kind } = operation;
    if (kind === 'step') model.result.push(step(operation.step, `${at}`));
    else if (kind === 'parallel')
      model.result.push(
        operation.branches.map((steps, index) => steps.map((one, n) => step(one, `${at}.${index}.${n}`))),
      );
    else if (kind === 'emit') model.text += `${at} `;
    else if (kind === 'unanswered') model.result.push('timeout');
    else if (kind === 'receive' || kind === 'request') model.result.push(`${at}`);
    else if (kind === 'ask') {
      model.questions.push(`${at}?`);
      model.result.push(`${at}!`);
    }
  }
  model.effects.sort();
  return model;
}
