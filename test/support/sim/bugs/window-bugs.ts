import { Borrower } from '../../../../src/broker/owner/queues/borrower.ts';
import { RelayedLeases } from '../../../../src/broker/remote/relayed-leases.ts';
import { RemotePartition } from '../../../../src/broker/remote/remote-partition.ts';
import type { Backlog } from '../../../../src/core/lending/backlog.ts';
import { Share } from '../../../../src/core/lending/shared-window.ts';
import type { PlantedBug } from './planted-bug.ts';
import type { Remove } from './planted.ts';
import { replace } from './planted.ts';

/** Changes what a gateway knows about the backlogs of other brokers. */
function distort(change: (backlog: Backlog) => Partial<Backlog>): Remove {
  return replace(RemotePartition, 'backlog', (_, original) => {
    const backlog = original() as Backlog | undefined;
    return backlog && { ...backlog, ...change(backlog) };
  });
}

/** The bugs, by description. */
export const WINDOW_BUGS: Readonly<Record<string, PlantedBug>> = {
  'a gateway forgets the leases of a shard whose owner it has lost': {
    plant: () => replace(RelayedLeases, 'countFor', () => 0),
    simulation: 'windows',
    hint: 3,
    symptom: /holds \d+ tasks with a window of/,
  },
  'the loans of a lost owner are never cancelled': {
    plant: () =>
      replace<Share, [number]>(Share, 'disconnect', (share, original, [held]) => {
        const { lent } = share;
        original(held);
        share.window.count(share, held, lent);
      }),
    simulation: 'windows',
    hint: 5,
    symptom: /tasks wait/,
  },
  'an owner does not repay the unused part of a loan': {
    plant: () =>
      replace<Borrower>(Borrower, 'repay', (borrower, original) => {
        (borrower as unknown as { borrowed: number }).borrowed -= borrower.loan;
        original();
      }),
    simulation: 'windows',
    hint: 2,
    symptom: /tasks wait|starves/,
  },
  'a remote partition never becomes more urgent than a local one': {
    plant: () => distort(({ patienceMs }) => ({ patienceMs: patienceMs < 500 ? patienceMs : 1e9 })),
    simulation: 'windows',
    hint: 1,
    symptom: /^a task starves/,
  },
  'the priority of a remote partition is ignored': {
    plant: () => distort(() => ({ priority: 1 })),
    simulation: 'windows',
    hint: 1,
    symptom: /an urgent task starves/,
  },
  'a deadline does not shorten the lead of local partitions': {
    plant: () => distort(() => ({ patienceMs: 500 })),
    simulation: 'windows',
    hint: 1,
    symptom: /deadline starves/,
  },
  'local partitions have no lead': {
    plant: () => distort(() => ({ patienceMs: 0 })),
    simulation: 'windows',
    hint: 1,
    symptom: /have left brokers/,
  },
};
