import { expect, test } from '@jest/globals';
import { DuplicateStatus, RecentDuplicates } from '../../../../src/core/shard/recent-duplicates.ts';
import { orderOf } from '../../../../src/core/shard/task-table.ts';
import fc from '../../../support/fast-check.ts';

const TAG = 7;

test('the status of a record from before the first one is unknown', () => {
  const duplicates = new RecentDuplicates(5);
  expect(duplicates.statusOf(orderOf(4, 0), TAG)).toBe(DuplicateStatus.unknown);
  expect(duplicates.statusOf(orderOf(5, 0), TAG)).toBe(DuplicateStatus.created);
});

test('a status is correct or unknown, and it is known for the records within the capacity', () => {
  const capacity = 4;
  const records = fc.array(fc.array(fc.boolean(), { maxLength: 12 }), { maxLength: 20 });
  fc.assert(
    fc.property(records, (all) => {
      const duplicates = new RecentDuplicates(0, capacity);
      all.forEach((entries, sequence) =>
        entries.forEach((isDuplicate, index) => isDuplicate && duplicates.add(orderOf(sequence, index), TAG)),
      );
      all.forEach((entries, sequence) => {
        const isRecent = all.slice(sequence).flat().filter(Boolean).length <= capacity;
        entries.forEach((isDuplicate, index) => {
          const right = isDuplicate ? DuplicateStatus.duplicate : DuplicateStatus.created;
          const status = duplicates.statusOf(orderOf(sequence, index), TAG);
          expect(isRecent ? [right] : [right, DuplicateStatus.unknown]).toContain(status);
        });
      });
    }),
  );
});
