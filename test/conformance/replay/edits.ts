/** Edits a program as a developer would between two deployments. */
import type { SeededRandom } from '../../support/random.ts';
import type { Block, Instruction, Program, Step } from './program.ts';
import { plainStep } from './program.ts';

/** Replaces the instructions from one position to the end of a block. Undefined if the edit does not apply there. */
type Edit = (first: Instruction, rest: Block) => Block | undefined;

const ofStep =
  (change: (step: Step) => Step): Edit =>
  (first, rest) =>
    first.do === 'step' ? [change(first), ...rest] : undefined;

export const EDITS = {
  rename: ofStep((step) => ({ ...step, name: 'renamed' })),
  'add a key': ofStep((step) => ({ ...step, hasNewKey: true })),
  wrap: (first, rest) => (isCall(first) ? [plainStep('wrapper', { body: [first] }), ...rest] : undefined),
  insert: (first, rest) => [plainStep('inserted'), first, ...rest],
  remove: (_first, rest) => rest,
  reorder: (first, [second, ...rest]) => second && [second, first, ...rest],
  // `fails` is part of the payload.
  'reword a sub-task': (first, rest) =>
    first.do === 'request' ? [{ ...first, fails: !first.fails }, ...rest] : undefined,
} satisfies Record<string, Edit>;

/** What an edit, or a decision outside steps, can do besides. */
export const CHANGES = {
  ...EDITS,
  replace: (first, rest) => (isCall(first) ? [plainStep('other'), ...rest] : undefined),
  'stop waiting': (first, rest) => (first.do === 'ask' || first.do === 'receive' ? rest : undefined),
  'return early': () => [],
} satisfies Record<string, Edit>;

/** Another key of the same name counts as another item, so no SDK notices if a step's key changes. */
export function editsFor({ hasKeys }: Program, edits: Record<string, Edit> = EDITS): Edit[] {
  return Object.values(edits).filter((edit) => !(hasKeys && edit === EDITS['add a key']));
}

const isCall = (op: Instruction): boolean => ['step', 'request', 'publish', 'cleanup'].includes(op.do);

/** The path that an instruction had before an edit. */
export const originalPath = (path: string): string => path.replace('.wrapper/', '');

/**
 * Gives each instruction a label that edits keep. Each step gets its own name, because no SDK notices if two steps with
 * one name and no key change places. Loops are unrolled: between two items of a name, any call with a key may be left out.
 */
export function labelled(program: Program): Program {
  let count = 0;
  const ordinary = (op: Instruction): Block => {
    if (op.do === 'loop') return Array<Block>(op.times).fill(op.body).flat();
    return op.do === 'locked' || op.do === 'remaining' ? op.body : [op];
  };
  const label = (op: Instruction): Instruction => ({
    ...op,
    label: String(++count),
    ...(op.do === 'step' && { name: `step${count}` }),
  });
  const body = mapBlocks(program.body, (block) => block.flatMap(ordinary));
  return { ...program, body: mapBlocks(body, (block) => block.map(label)) };
}

/** Labels the program, and adds a question before its last step. A step that `RetryLater` cuts off would have no record. */
export function editable(program: Program): Program {
  const asking = program.body.toSpliced(-1, 0, { do: 'ask', timeoutMs: 0 });
  const notBusy = (op: Instruction): Instruction => (op.do === 'step' ? { ...op, isBusy: false } : op);
  return labelled({ ...program, body: mapBlocks(asking, (block) => block.map(notBusy)) });
}

/**
 * For the replay of dead letters. A replay also runs the failed inner step that a failed step has ended with, because the body
 * may have wrapped its error. So no call fails inside a step that fails.
 */
export function replayable({ hasKeys, body }: Program): Program {
  const inSteps = (outer: Block, change: (step: Step) => Step): Block =>
    mapBlocks(outer, (block) => block.map((op) => (op.do === 'step' ? change(op) : op)));
  const reliable = (step: Step): Step => ({ ...step, failures: 0, timeoutMs: 0 });
  const changed = inSteps(body, (step) =>
    step.failures > 0 ? { ...step, body: inSteps(step.body, reliable) } : step,
  );
  // A dead letter without a finished step would start anew.
  return { hasKeys, body: [plainStep('first'), ...changed] };
}

/** Applies the edit at a random position, if there is one. */
export function edited(program: Program, edit: Edit, random: SeededRandom): Program {
  const editAt = (target: number): { body: Block; positions: number } => {
    let positions = 0;
    const body = mapBlocks(program.body, (block) => {
      const variants = block.flatMap((op, index) => {
        const rest = edit(op, block.slice(index + 1));
        return rest ? [[...block.slice(0, index), ...rest]] : [];
      });
      positions += variants.length;
      return variants[target - positions + variants.length] ?? block;
    });
    return { body, positions };
  };
  return { ...program, body: editAt(random.below(editAt(-1).positions || 1)).body };
}

/** The instructions of the block, and of all blocks in it. */
export function instructionsOf(body: Block): Instruction[] {
  const all: Instruction[] = [];
  mapBlocks(body, (block) => (all.push(...block), block));
  return all;
}

/** Changes each block, the innermost first. */
export function mapBlocks(block: Block, change: (block: Block) => Block): Block {
  const inner = (one: Block): Block => mapBlocks(one, change);
  return change(
    block.map((op) => ({
      ...op,
      ...('body' in op && { body: inner(op.body) }),
      ...('branches' in op && { branches: op.branches.map(inner) }),
      ...(op.do === 'try' && { catch: inner(op.catch), finally: inner(op.finally) }),
    })),
  );
}
