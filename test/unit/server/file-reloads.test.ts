import { expect, test } from '@jest/globals';
import { Metrics } from '../../../src/obs/metrics.ts';
import { countingReloads } from '../../../src/server/file-reloads.ts';
import { HubError } from '../../../src/std/errors.ts';
import { silent } from '../../../src/std/logger.ts';
import { systemClock as clock } from '../../../src/std/system.ts';

test('each reload of a file is counted by its outcome, and passed on', () => {
  const metrics = new Metrics({ clock, taskTypes: 1 });
  const passed: unknown[] = [];
  const { onReload } = countingReloads({ clock, logger: silent, metrics }, (error) => passed.push(error));
  const outcomes = [undefined, new HubError('invalid', 'it is empty'), undefined];
  for (const outcome of outcomes) onReload?.(outcome);
  expect(metrics.fileReloads.of('reloaded').value).toBe(2);
  expect(metrics.fileReloads.of('refused').value).toBe(1);
  expect(passed).toEqual(outcomes);
});
