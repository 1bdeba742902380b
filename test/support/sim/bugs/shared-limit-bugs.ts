import { Gate } from '../../../../src/broker/owner/queues/gate.ts';
import type { UsageReport } from '../../../../src/core/shared-limit.ts';
import { SharedLimit } from '../../../../src/core/shared-limit.ts';
import type { PlantedBug } from './planted-bug.ts';
import { replace } from './planted.ts';

/** The bugs, by description. */
export const SHARED_LIMIT_BUGS: Readonly<Record<string, PlantedBug>> = {
  'a reservation is never returned, although its task has ended': {
    plant: () => replace(Gate, 'ended', () => {}),
    simulation: 'shared-overload',
    hint: 1,
    symptom: /timed out waiting until all is done/,
  },
  'the unused part of an estimate is never returned': {
    plant: () => replace(Gate, 'correct', () => {}),
    simulation: 'shared-overload',
    hint: 2,
    symptom: /only \d+ of the rate limit/,
  },
  'a new divider grants at once': {
    plant: () =>
      replace<SharedLimit, [UsageReport, number]>(SharedLimit, 'report', (_, original, [report, now]) =>
        original(report, now, true),
      ),
    simulation: 'shared-limits',
    hint: 3,
    symptom: /limit of \d+ is exceeded/,
  },
};
