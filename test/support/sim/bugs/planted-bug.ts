import type { SIMULATIONS } from '../simulations.ts';
import type { ClusterPlan } from '../worlds/cluster-plan.ts';
import type { Remove } from './planted.ts';

/** A bug that a simulation must detect. It is planted by replacing a method of a class: `src` has no hooks for it. */
export interface PlantedBug {
  readonly plant: () => Remove;
  readonly simulation: keyof typeof SIMULATIONS;
  /** A seed that detects the bug, which is tried first. */
  readonly hint: number;
  /** For the simulation `clusters`: a plan that makes the bug likely to show. */
  readonly plan?: Partial<ClusterPlan>;
  /** The violations that this bug explains. Default: any. */
  readonly symptom?: RegExp;
}
