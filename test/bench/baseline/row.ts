import type { Version } from '../../release/versions.ts';
import type { Rig } from '../rig.ts';

/** A measurement that `make bench-baseline` makes with two versions. */
export interface BaselineRow {
  /** The names of its figures, with their units. */
  readonly figures: readonly string[];
  /** Whether it runs only if it is selected, because it takes long. */
  readonly isOptional?: boolean;
  /**
   * Makes one run on new servers, and returns a value for each figure.
   *
   * @throws UnsupportedError if the version lacks what is measured.
   */
  measure(rig: Rig, version: Version): Promise<readonly number[]>;
}
