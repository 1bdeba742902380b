import { formatLimit } from '../../config/throttle.ts';
import { DEFAULT_NAMESPACE } from '../../core/namespace.ts';
import type { PlacementRules } from '../../core/placement/rules.ts';
import { SplitCapabilities } from '../../core/placement/split-capabilities.ts';
import type { Throttle } from '../../core/throttles.ts';
import type { Logger } from '../../std/logger.ts';

const MAX_WARNINGS = 100;

/**
 * Warns about limits that count per partition: those that are not shared, and match a capability that the rules split.
 * Returns the first {@link MAX_WARNINGS}.
 */
export function throttleWarnings(throttles: readonly Throttle[], splits: SplitCapabilities): string[] {
  const warnings: string[] = [];
  for (const throttle of throttles) {
    if (warnings.length === MAX_WARNINGS) break;
    const { mailboxes, shared, max, namespace = DEFAULT_NAMESPACE } = throttle;
    // A limit of 0 stops every partition.
    const split = shared === undefined && max > 0 ? splits.within(mailboxes) : undefined;
    if (split === undefined) continue;
    const where = namespace === DEFAULT_NAMESPACE ? '' : ` in namespace ${namespace}`;
    warnings.push(
      `the throttle ${mailboxes}=${formatLimit(throttle)}${where} counts per partition, so each of the ` +
        `${split.spread} partitions of type:${split.taskTypes} has the full limit; to count them together, write ` +
        `"${formatLimit({ ...throttle, shared: 'NAME' })}" with a name of your choice`,
    );
  }
  return warnings;
}

/** Logs each of the {@link throttleWarnings} once, when a change of the throttles or the rules causes it. */
export class ThrottleWarningLog {
  readonly #logger: Logger;
  #logged: ReadonlySet<string> = new Set();

  constructor(logger: Logger) {
    this.#logger = logger;
  }

  /** Must be called after each change of the throttles or the rules. */
  update(throttles: readonly Throttle[], rules: PlacementRules): void {
    const warnings = new Set(throttleWarnings(throttles, new SplitCapabilities(rules)));
    for (const warning of warnings) if (!this.#logged.has(warning)) this.#logger.warn({}, warning);
    this.#logged = warnings;
  }
}
