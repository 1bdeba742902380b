import { Gate } from '../../../../src/broker/owner/queues/gate.ts';
import { KeyLimits } from '../../../../src/broker/owner/queues/key-limits.ts';
import { KeyUsage } from '../../../../src/broker/owner/queues/key-usage.ts';
import { CostWriter } from '../../../../src/broker/owner/trees/cost-writer.ts';
import { withoutPartition } from '../../../../src/core/placement/rules.ts';
import type { LedgerChange } from '../../../../src/core/shard/tree-ledger.ts';
import { TreeLedger } from '../../../../src/core/shard/tree-ledger.ts';
import type { UsageReport } from '../../../../src/core/shared-limit.ts';
import { SharedLimit } from '../../../../src/core/shared-limit.ts';
import { Throttles } from '../../../../src/core/throttles.ts';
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
  'a fairness key stays out of the round after its task has ended': {
    plant: () => replace(KeyUsage, 'changed', () => {}),
    simulation: 'key-throttles',
    hint: 1,
    symptom: /although the throttle has a free slot/,
  },
  'a limit per key counts no task': {
    plant: () => replace(KeyLimits, 'start', () => {}),
    simulation: 'key-throttles',
    hint: 1,
    symptom: /handlers run, and the throttle allows/,
  },
  'the unused part of an estimate is never returned': {
    plant: () => replace(Gate, 'correct', () => {}),
    simulation: 'shared-overload',
    hint: 2,
    symptom: /only \d+ of the rate limit/,
  },
  'each partition has the full limit of its capability': {
    plant: () =>
      replace<Throttles, [string]>(Throttles, 'of', (_, original, [mailbox]) =>
        original(withoutPartition(mailbox)),
      ),
    simulation: 'split-limits',
    hint: 1,
    symptom: /limit of \d+ is exceeded/,
  },
  'the reservation of a step is never returned to its throttles': {
    plant: () => replace(Gate, 'endSteps', () => {}),
    simulation: 'step-costs',
    hint: 2,
    symptom: /timed out waiting until all is done/,
  },
  'the reservation of a step is never returned to its budget': {
    plant: () => replace(CostWriter, 'endSteps', () => {}),
    simulation: 'step-costs',
    hint: 3,
    symptom: /is refused, although the tree needs at most/,
  },
  'the next change of a ledger forgets its raised budget': {
    plant: () =>
      replace<TreeLedger, [LedgerChange]>(TreeLedger, 'apply', (ledger, original, args) => {
        ledger.budget = undefined;
        return original(...args);
      }),
    simulation: 'raised-budgets',
    hint: 1,
    symptom: /is refused, although the tree needs at most/,
  },
  'a step does not wait for its throttles': {
    plant: () => replace(Gate, 'reserve', () => true),
    simulation: 'step-costs',
    hint: 3,
    symptom: /limit of \d+ cost per \d+ ms is exceeded/,
  },
  'a waiting parent keeps its estimate': {
    plant: () =>
      replace<Gate, [number, object | undefined]>(Gate, 'change', (_, original, [slot, run]) =>
        original(slot, run && { ...run, awaitsChildren: false }),
      ),
    simulation: 'waiting-parents',
    hint: 1,
    symptom: /turns have not ended/,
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
