import { BusyPolicies } from '../../../../src/broker/owner/tasks/busy-policies.ts';
import type { KeySchedulerOptions } from '../../../../src/broker/owner/queues/key-scheduler.ts';
import { KeyScheduler } from '../../../../src/broker/owner/queues/key-scheduler.ts';
import type { StoredTasks } from '../../../../src/core/shard/admission.ts';
import { Admission } from '../../../../src/core/shard/admission.ts';
import { RejectionCheck } from '../../../../src/broker/tasks/rejection-check.ts';
import { FairTurns } from '../../../../src/core/shard/fair-turns.ts';
import { SerialKeys } from '../../../../src/core/shard/serial-keys.ts';
import { NONE, State } from '../../../../src/core/shard/task-table.ts';
import type { Done } from '../../../../src/std/done.ts';
import { BusyPolicy } from '../../../../src/wire/gen/agenthub/v1/task_pb.ts';
import type { PlantedBug } from './planted-bug.ts';
import { replace } from './planted.ts';

/** The bugs, by description. */
export const KEY_BUGS: Readonly<Record<string, PlantedBug>> = {
  'a key has two holders after a failover': {
    plant: () =>
      replace<{ options: KeySchedulerOptions }, [number]>(
        KeyScheduler,
        'needsKey',
        ({ options }, original, [slot]) => options.state.tasks.state[slot] !== State.leased && original(slot),
      ),
    simulation: 'cluster-keys',
    hint: 8,
    symptom: /is delivered while \S+ is held/,
  },
  'a key is never freed after an abort': {
    plant: () =>
      replace(SerialKeys, 'lock', (_, original, args) => {
        original(...args);
        return () => NONE;
      }),
    simulation: 'keys',
    hint: 12,
    symptom: /timed out waiting until all is done/,
  },
  'a key is freed while its aborted handler is running': {
    plant: () => replace(KeyScheduler, 'aborted', () => {}),
    simulation: 'keys',
    hint: 6,
    symptom: /is delivered while the aborted/,
  },
  'a fairness key is starved, because a delivery does not use up a turn': {
    plant: () => replace(FairTurns, 'remove', (_, original, [slot]) => original(slot, false)),
    simulation: 'keys',
    hint: 5,
    symptom: /is starved/,
  },
  'an interrupt cancels nothing': {
    plant: () =>
      replace(BusyPolicies, 'cancelEarlier', (_, original, [slot, policy, now]) =>
        policy === BusyPolicy.INTERRUPT ? undefined : original(slot, policy, now),
      ),
    simulation: 'keys',
    hint: 11,
    symptom: /should have cancelled it/,
  },
  'a task that replaces also interrupts': {
    plant: () =>
      replace(BusyPolicies, 'cancelEarlier', (_, original, [slot, , now]) =>
        original(slot, BusyPolicy.INTERRUPT, now),
      ),
    simulation: 'keys',
    hint: 2,
    symptom: /no later task with that key and policy/,
  },
  'a task is acknowledged before its owner rejects it': {
    plant: () =>
      replace<unknown, [number, StoredTasks, Done<readonly number[]>]>(
        RejectionCheck,
        'check',
        (_, __, [, { hashes }, done]) =>
          done(
            undefined,
            hashes.map(() => Admission.admitted),
          ),
      ),
    simulation: 'keys',
    hint: 2,
    symptom: /was acknowledged, and (is not known|then rejected)/,
  },
};
