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
  wrap: (first, rest) =>
    ['step', 'request', 'publish', 'cleanup'].includes(first.do)
      ? [plainStep('wrapper', { body: [first] }), ...rest]
      : undefined,
  insert: (first, rest) => [plainStep('inserted'), first, ...rest],
  remove: (_first, rest) => rest,
  reorder: (first, [second, ...rest]) => second && [second, first, ...rest],
  // `fails` is part of the payload.
  'reword a sub-task': (first, rest) =>
    first.do === 'request' ? [{ ...first, fails: !first.fails }, ...rest] : undefined,
} satisfies Record<string, Edit>;

/** The path that an instruction had before an edit. */
export const originalPath = (path: string): string => path.replace('.wrapper/', '');

/**
 * Gives each instruction a label that edits keep, and adds a question before the last step. Each step gets its own name,
 * because no SDK notices if two steps with one name and no key change places.
 */
export function editable(program: Program): Program {
  let names = 0;
  const asking = program.body.toSpliced(-1, 0, { do: 'ask', timeoutMs: 0 });
  const body = mapBlocks(asking, (block) =>
    block.map((op, index) => ({
      ...op,
      label: String(index),
      ...(op.do === 'step' && { name: `step${++names}` }),
    })),
  );
  return { ...program, body };
}

/** Applies the edit at a random position, if there is one. The last step stays, because it marks the end of a trial. */
export function edited(program: Program, edit: Edit, random: SeededRandom): Program {
  const editAt = (target: number): { body: Block; positions: number } => {
    let positions = 0;
    const body = mapBlocks(program.body.slice(0, -1), (block) => {
      const variants = block.flatMap((op, index) => {
        const rest = edit(op, block.slice(index + 1));
        return rest ? [[...block.slice(0, index), ...rest]] : [];
      });
      positions += variants.length;
      return variants[target - positions + variants.length] ?? block;
    });
    return { body, positions };
  };
  const { body } = editAt(random.below(editAt(-1).positions || 1));
  return { ...program, body: [...body, program.body.at(-1)!] };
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
