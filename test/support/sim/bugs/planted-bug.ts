import type { Remove } from './planted.ts';
import type { SIMULATIONS } from '../simulations.ts';

/** A bug that a simulation must detect. */
export interface PlantedBug {
  readonly plant: () => Remove;
  readonly simulation: keyof typeof SIMULATIONS;
  /** A seed that detects the bug. */
  readonly hint: number;
  /** The violations that this bug explains. */
  readonly symptom: RegExp;
}
