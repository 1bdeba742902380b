/**
 * Refuses a version of `ai` that is too old. The adapter imports newer names through `import * as ai`, because a missing
 * named import fails before any code runs.
 */
import * as ai from 'ai';
import { HubError } from '../../std/errors.ts';

/** The first version with `ToolChoiceViolationError`. */
export const OLDEST_AI = '7.0.88';

/** @throws HubError `precondition` */
export function checkVersion(): void {
  if (!('ToolChoiceViolationError' in ai) || ai.simulateStreamingMiddleware().specificationVersion !== 'v4')
    throw new HubError(
      'precondition',
      `the adapter needs version 7 of the package "ai", at least ${OLDEST_AI}; run: npm install ai@7`,
    );
}
