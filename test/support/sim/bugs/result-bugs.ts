import { ResultWindows } from '../../../../src/api/sessions/result-windows.ts';
import type { Owner } from '../../../../src/broker/owner/owner.ts';
import { PendingTransition } from '../../../../src/broker/owner/log/uncommitted.ts';
import { AwaitedResults } from '../../../../src/broker/owner/tasks/awaited-results.ts';
import type { MigratorOptions } from '../../../../src/broker/owner/tasks/migrator.ts';
import { Migrator } from '../../../../src/broker/owner/tasks/migrator.ts';
import { RetentionSweeper } from '../../../../src/broker/owner/tasks/retention.ts';
import { Transitions } from '../../../../src/broker/owner/tasks/transitions.ts';
import { Outcome } from '../../../../src/core/shard/state.ts';
import { Kind, State } from '../../../../src/core/shard/task-table.ts';
import type { PlantedBug } from './planted-bug.ts';
import type { Remove } from './planted.ts';
import { replace, together } from './planted.ts';

/** Bugs in the path of direct results, and in the retention of results and dead letters. */
export const RESULT_BUGS: Readonly<Record<string, PlantedBug>> = {
  'a direct result waits for a session that has ended': {
    plant: () => replace(AwaitedResults, 'isAwaited', () => true),
    simulation: 'worlds',
    hint: 14,
  },
  'a new owner does not look for direct results': {
    plant: () => replace(Migrator, 'scanAll', () => undefined),
    simulation: 'worlds',
    hint: 14,
  },
  'a direct result that its session does not take is dropped': {
    plant: () =>
      replace<Transitions, [number, number, unknown, number]>(
        Transitions,
        'migrate',
        (self, _, [slot, , , now]) => self.finishSilently(slot, Outcome.moved, now),
      ),
    simulation: 'worlds',
    hint: 15,
    symptom: /its requester got no result/,
  },
  'a direct result migrates while its session holds it': {
    plant: () =>
      together(
        replace(AwaitedResults, 'isAwaited', () => false),
        replace<{ options: MigratorOptions }, [number]>(
          Migrator,
          'isFree',
          (self, original, [slot]) =>
            self.options.uncommitted.transition[slot] === PendingTransition.leasing || original(slot),
        ),
      ),
    simulation: 'worlds',
    hint: 1,
    symptom: /an assertion has failed .* follows transition/,
  },
  'a result is deleted before its time': {
    plant: () => deleteEarly(Kind.result),
    simulation: 'worlds',
    hint: 3,
    symptom: /its requester got no result|the kept result of .* is gone/,
  },
  'a dead letter is deleted before its time': {
    plant: () => deleteEarly(Kind.task),
    simulation: 'worlds',
    hint: 3,
    symptom: /its dead letter is gone/,
  },
  'each shard delivers a whole window of results': {
    plant: () => replace(ResultWindows, 'admit', () => true),
    simulation: 'worlds',
    hint: 6,
    symptom: /with a window of/,
  },
};

/** Makes each sweep delete the results, or the dead letters, without a trace. */
function deleteEarly(kind: number): Remove {
  return replace<{ owner: Owner }, [number, number]>(
    RetentionSweeper,
    'expire',
    ({ owner }, original, [slot, now]) => {
      const { tasks } = owner.state;
      if (tasks.kind[slot] !== kind || (kind === Kind.task && tasks.state[slot] !== State.dead))
        return original(slot, now);
      owner.log.logWriter.record.finish(tasks.order[slot]!, tasks.tag[slot]!, slot, Outcome.failed);
      owner.log.logWriter.touch();
      return owner.tasks.transitions.markPending(slot, PendingTransition.ending, now);
    },
  );
}
