import { describe, expect, jest, test } from '@jest/globals';
import { acceptsType } from '../../../../../src/core/shard/subscription.ts';
import fc from '../../../../support/fast-check.ts';
import { WorkersFixture } from '../../../../support/fixtures/workers-fixture.ts';

describe('workers with type filters', () => {
  test('no task waits while a worker could accept it, and tasks of one type keep their order', () => {
    const types = ['ocr', 'speech', 'text'];
    const what = fc.constantFrom('attach', 'detach', 'publish', 'publish', 'complete', 'complete');
    const steps = fc.array(fc.tuple(what, fc.nat(5), fc.subarray(types)), { maxLength: 80, size: 'max' });
    fc.assert(
      fc.property(steps, (steps) => {
        const program = new WorkersFixture();
        const published: string[] = [];
        for (const [what, pick, some] of steps) {
          if (what === 'attach') program.attach(1 + (pick % 2), 'ann', some);
          else if (what === 'detach') program.detach(pick);
          else if (what === 'complete') program.complete(pick);
          else if (some.length > 0) {
            program.publish(some.length, (index) => some[index]!);
            published.push(...some);
          }
          for (const type of types) {
            const all = published.flatMap((each, id) => (each === type ? [`${id}`] : []));
            const got = program.delivered.filter((task) => task.type === type).map(({ id }) => id);
            const isWanted = program.workers.some((worker) => worker.free > 0 && acceptsType(worker, type));
            expect(got).toEqual(isWanted ? all : all.slice(0, got.length));
          }
        }
      }),
      { numRuns: 300 },
    );
  });

  test('parked tasks of a thousand types cost other deliveries nothing', () => {
    const program = new WorkersFixture();
    program.attach(1, 'ann', ['ocr']);
    program.publish(1000, (index) => `other-${index}`);
    const choose = jest.spyOn(program.owner.queues.subscriptions, 'choose');
    program.publish(1, () => 'ocr');
    program.complete(0);
    program.attach(1, 'bob', ['other-7']);
    expect(program.delivered.map(({ type }) => type)).toEqual(['ocr', 'other-7']);
    expect(choose).toHaveBeenCalledTimes(2);
  });
});
