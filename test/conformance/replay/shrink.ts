import type { Case } from './cases.ts';
import { instructionsOf, mapBlocks } from './edits.ts';
import type { Block, Instruction } from './program.ts';

/** Returns the smallest case that it finds before `hasTime` turns false. Each instruction needs a label of its own. */
export async function shrink(
  failing: Case,
  fails: (candidate: Case) => Promise<boolean>,
  hasTime: () => boolean,
): Promise<Case> {
  let smallest = failing;
  for (let before: Case | undefined; before !== smallest;) {
    before = smallest;
    for (const reduce of reductionsOf(before)) {
      const smaller = reduce(smallest);
      if (JSON.stringify(smaller).length >= JSON.stringify(smallest).length) continue;
      // A program with fewer calls reaches the same crash at an earlier point.
      for (const shift of smaller.points.length === 0 ? [0] : [0, 1, 2, 3]) {
        const candidate = { ...smaller, points: smaller.points.map((point) => Math.max(1, point - shift)) };
        if (!hasTime() || !(await fails(candidate))) continue;
        smallest = candidate;
        break;
      }
    }
  }
  return smallest;
}

function* reductionsOf({ program, edited, points }: Case): Iterable<(current: Case) => Case> {
  for (const at of points.keys())
    yield (one) => ({ ...one, points: one.points.toSpliced(points.length - 1 - at, 1) });
  for (const codes of ['01', '10', '001']) if (edited) yield (one) => ({ ...one, codes });
  const labels = new Set(
    instructionsOf([...program.body, ...(edited?.body ?? [])]).map(({ label }) => label),
  );
  // Without that step, the case may be one that no SDK notices.
  labels.delete('first');
  for (const replace of REPLACEMENTS)
    for (const label of [...labels].reverse()) {
      const change = (block: Block): Block => block.flatMap((op) => (op.label === label ? replace(op) : op));
      yield (one) => ({
        ...one,
        program: { ...one.program, body: mapBlocks(one.program.body, change) },
        ...(one.edited && { edited: { ...one.edited, body: mapBlocks(one.edited.body, change) } }),
      });
    }
}

const PLAIN = { delaysMs: [0], failures: 0, maxAttempts: 0, timeoutMs: 0, rethrows: false };

const REPLACEMENTS: readonly ((op: Instruction) => Block)[] = [
  () => [],
  (op) => ('body' in op ? op.body : [op]),
  ...[0, 1].map(
    (at) =>
      (op: Instruction): Block =>
        'branches' in op ? (op.branches[at] ?? []) : [op],
  ),
  (op) => [op.do === 'step' ? { ...op, ...PLAIN } : op],
];
