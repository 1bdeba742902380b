import { limitReached } from '../../std/errors.ts';

/** The estimates of some steps of one delivery, by `Step.id`. */
export type StepEstimates = ReadonlyMap<string, number>;

/** No steps. */
export const NO_STEPS: StepEstimates = new Map();

/** The limit on the ids of the steps that one delivery reserves at a time: 1,000 steps that are not nested. */
const MAX_BYTES = 32_000;
/** What a step takes besides its id. */
const STEP_BYTES = 16;

/** The cost that the steps need together. The estimate of a step includes the steps inside it. */
export function sumOf(steps: StepEstimates): number {
  if (steps.size === 0) return 0;
  const inner = new Map<string, number>();
  for (const [id, estimate] of [...steps].sort(([a], [b]) => b.length - a.length)) {
    const outer = enclosingSteps(id).find((one) => steps.has(one)) ?? '';
    inner.set(outer, (inner.get(outer) ?? 0) + Math.max(estimate, inner.get(id) ?? 0));
  }
  return inner.get('')!;
}

/** The ids of the steps around a step, innermost first. */
export function enclosingSteps(id: string): string[] {
  const ids: string[] = [];
  for (let end = id.lastIndexOf('/'); end > 0; end = id.lastIndexOf('/', end - 1)) ids.push(id.slice(0, end));
  return ids;
}

/** The steps with one more. */
export function withStep(steps: StepEstimates, id: string, estimate: number): StepEstimates {
  return new Map(steps).set(id, estimate);
}

/** The steps without these. Returns the same object if it has none of them. */
export function withoutSteps(steps: StepEstimates, ids: Iterable<string>): StepEstimates {
  if (steps.size === 0) return steps;
  const left = new Map(steps);
  for (const id of ids) left.delete(id);
  return left.size === steps.size ? steps : left;
}

/** @throws HubError `exhausted` if one delivery may not reserve all steps with these ids at a time. */
export function checkStepCount(ids: readonly string[]): void {
  if (ids.reduce((bytes, id) => bytes + STEP_BYTES + Buffer.byteLength(id), 0) <= MAX_BYTES) return;
  throw limitReached(
    'step.cost',
    `${ids.length} steps with an estimate are too many at a time; run them in batches`,
  );
}
