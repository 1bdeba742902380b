/** A task and all that disturbs it, as JSON, so that a failure can be shrunk and repeated with any SDK. */
import { create } from '@bufbuild/protobuf';
import type { Delivery, Settlement } from '../../../src/wire/gen/agenthub/v1/session_pb.ts';
import { FailedSchema } from '../../../src/wire/gen/agenthub/v1/session_pb.ts';
import { SeededRandom } from '../../support/random.ts';
import { CHANGES, edited, editsFor, labelled, mapBlocks } from './edits.ts';
import type { Dialect } from './generator.ts';
import { randomProgram } from './generator.ts';
import type { Mutation } from './interrupter.ts';
import type { Block, Instruction, Program } from './program.ts';
import { plainStep } from './program.ts';
import type { Plan } from './trial.ts';

export interface Case {
  readonly program: Program;
  /** The writes and settlements at which a run crashes. */
  readonly points: readonly number[];
  readonly edited?: Program;
  /** The code of each run: `0` for `program`, and `1` for `edited`. Later runs keep the last code. */
  readonly codes?: string;
}

/** By the name that `search.ts` takes. */
export const GENERATORS = { unchanged: unchangedCase, changes: changedCase };

function unchangedCase(seed: number, dialect: Dialect): Case {
  const random = new SeededRandom(~seed);
  const { hasKeys, body } = randomProgram(seed, dialect);
  let count = 0;
  const label = (op: Instruction): Instruction => ({ ...op, label: String(++count) });
  const program = { hasKeys, body: mapBlocks(body, (block) => block.map(label)) };
  return { program, points: randomPoints(random, random.below(4)) };
}

/**
 * A deployment changes the code once, after a crash, an error or a wait. A decision outside steps, such as one by the clock,
 * is a handler that has either code in each run.
 */
function changedCase(seed: number, dialect: Dialect): Case {
  const random = new SeededRandom(~seed);
  const { hasKeys, body } = randomProgram(seed, dialect, 0);
  const disturbances: Block[] = [[], [{ do: 'outage' }], [{ do: 'ask', timeoutMs: 0 }]];
  const disturbance = disturbances[random.below(3)]!;
  const disturbed = body.toSpliced(1 + random.below(body.length), 0, ...disturbance);
  const program = withinLimits({ hasKeys, body: disturbed });
  const changes = editsFor(program, CHANGES);
  const change = changes[random.below(changes.length)]!;
  // Until a task has a journal, the SDKs notice only another payload of a sub-task.
  const first = change === CHANGES['reword a sub-task'] ? [] : [plainStep('first')];
  const [before, after] = [program, edited(program, change, random)].map((code) => ({
    hasKeys,
    body: [...first, ...code.body],
  }));
  const points = randomPoints(random, disturbance.length === 0 ? 2 : random.below(2));
  const isDeployment = random.chance(0.6);
  const decisions = Array.from({ length: 8 }, () => random.below(2)).join('');
  return {
    program: before!,
    edited: after!,
    points,
    codes: isDeployment ? ['01', '001'][random.below(2)]! : decisions,
  };
}

/** Leaves out what no SDK can know. */
function withinLimits({ hasKeys, body }: Program): Program {
  // Waits for inputs of one name are told apart by their order alone, like steps without keys.
  const named = (op: Instruction): Instruction =>
    op.do === 'receive' || op.do === 'take' ? { ...op, name: `name${op.label}` } : op;
  // A body that reads the number of its try may rightly make other calls in the next one.
  const unaware = (op: Instruction): Instruction => (op.do === 'step' ? { ...op, ignoresTry: true } : op);
  const program = labelled({ hasKeys, body });
  return { hasKeys, body: mapBlocks(program.body, (block) => block.map(named).map(unaware)) };
}

function randomPoints(random: SeededRandom, count: number): number[] {
  let point = 0;
  return Array.from({ length: count }, () => (point += 1 + random.below(12)));
}

export function planOf({ program, points, edited: after, codes = '0' }: Case): Plan {
  if (after === undefined) return { program, points, mutation: {} };
  const mutation = new ChangingCode([program, after], codes);
  // Sleeps without keys may get each other's durations.
  return { program, points, mutation, edited: after, changesAnyTime: true, wakes: true };
}

/**
 * Gives each run its code. The other code follows a hold. After a single deployment, that rollback must continue the task.
 * Codes that take turns may each record a call that the other lacks, so that both hold the task, which then fails here.
 */
class ChangingCode implements Mutation {
  private readonly programs: readonly Program[];
  private readonly codes: string;
  private code = 0;
  private holds = 0;

  constructor(programs: readonly Program[], codes: string) {
    this.programs = programs;
    this.codes = codes;
  }

  readonly delivery = ({ task }: Delivery, run: number): void => {
    this.code = this.holds > 0 ? 1 - this.code : Number(this.codes[run - 1] ?? this.code);
    task!.payload = Buffer.from(JSON.stringify(this.programs[this.code]));
  };

  readonly settlement = (settlement: Settlement): void => {
    const { verdict } = settlement;
    if (verdict.case !== 'released' || verdict.value.held === '') this.holds = 0;
    // The broker may keep a held task until another worker starts, but here one worker stands for all.
    else if (++this.holds < 2) Object.assign(verdict.value, { held: '', afterMs: 1 });
    else if (!/^0+1$/.test(this.codes)) settlement.verdict = { case: 'failed', value: create(FailedSchema) };
  };
}
