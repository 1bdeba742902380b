import { afterAll, beforeAll, describe, expect, test } from '@jest/globals';
import { Cells } from './matrix/cells.ts';
import { CONFIGURATIONS } from './matrix/configurations.ts';
import { STATES } from './matrix/life.ts';
import { OPERATIONS, titleOf } from './matrix/operations.ts';
import { faultsOf } from './matrix/verdict.ts';
import { World } from './matrix/world.ts';

describe.each(CONFIGURATIONS)('with $name', (configuration) => {
  const { name, callers } = configuration;
  let world: World;

  beforeAll(async () => {
    world = new World(configuration);
    await world.start();
    await Promise.all(callers.flatMap(({ aimsAt }) => STATES.map((state) => world.shared(state, aimsAt))));
  });
  afterAll(() => world[Symbol.asyncDispose]());

  test.each(OPERATIONS.map((operation) => [titleOf(operation), operation] as const))(
    'each caller gets what the table says from %s',
    async (title, operation) => {
      const cells = new Cells(world, operation);
      const faults: string[] = [];
      for (const caller of callers) {
        const found = await cells.observe(caller).then(
          (observations) => faultsOf(operation, caller, observations, world.references),
          (error: Error) => [error.message],
        );
        faults.push(...found.map((fault) => `${name} | ${caller.name} | ${title} | ${fault}`));
      }
      expect(faults).toEqual([]);
    },
  );
});
