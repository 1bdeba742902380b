import { WorkerChooser } from '../../../../src/broker/owner/delivery/worker-chooser.ts';
import { WorkerHealth } from '../../../../src/broker/owner/delivery/worker-health.ts';
import type { PlantedBug } from './planted-bug.ts';
import { replace } from './planted.ts';

const DIES = /dies on a broken worker/;

const bug = (plant: PlantedBug['plant'], hint: number, symptom: RegExp): PlantedBug => ({
  plant,
  simulation: 'broken-workers',
  hint,
  symptom,
});

/** The bugs, by description. */
export const BROKEN_WORKER_BUGS: Readonly<Record<string, PlantedBug>> = {
  'a retry goes to any worker': bug(() => replace(WorkerChooser, 'hasFailed', () => false), 5, DIES),
  'no worker is set aside': bug(
    () => replace(WorkerHealth, 'isOutlier', () => false),
    35,
    /dies|trial tasks/,
  ),
  'a last attempt does not wait for a busy worker': bug(
    () => replace(WorkerChooser, 'mayWait', () => false),
    26,
    DIES,
  ),
  'a last attempt waits without a bound': bug(
    () => replace(WorkerChooser, 'mayWait', () => true),
    2,
    /without a bound/,
  ),
  'a failed try of a step does not count': bug(() => replace(WorkerHealth, 'stepsTried', () => {}), 7, DIES),
  'an exceeded time limit does not count': bug(
    () =>
      replace<{ options }, [number]>(WorkerHealth, 'failed', ({ options }, original, [slot]) =>
        options.clock.now() - options.leaseTable.since(slot) > 7000 ? undefined : original(slot),
      ),
    3,
    /dies|have not reached/,
  ),
  'a worker that is set aside gets no trial': bug(
    () => replace(WorkerHealth, 'isTrialDue', () => false),
    3,
    /repaired worker/,
  ),
  'trials have no back-off': bug(() => replace(WorkerHealth, 'isTrialDue', () => true), 12, /trial tasks/),
  'a worker is set aside for a type that no other worker accepts': bug(
    () =>
      replace(WorkerChooser, 'workers', (_self, original, args) => {
        const { all, factsOf } = original(...args);
        const healthy = { acceptsType: true, replayVersion: 2, acceptsSuspects: true, health: 'proven' };
        const phantom = {};
        return {
          all: [...all, phantom],
          factsOf: (worker) => (worker === phantom ? healthy : factsOf(worker)),
        };
      }),
    2,
    /although all its workers fail/,
  ),
};
