import { afterAll, beforeAll, describe, expect, test } from '@jest/globals';
import { check } from './matrix/check.ts';
import { CONFIGURATIONS } from './matrix/configurations.ts';
import { STATES } from './matrix/life.ts';
import { OPERATIONS, titled } from './matrix/operations.ts';
import { World } from './matrix/world.ts';

describe.each(CONFIGURATIONS)('with $name', (configuration) => {
  const { callers } = configuration;
  let world: World;

  beforeAll(async () => {
    world = new World(configuration);
    await world.start();
    await Promise.all(callers.flatMap(({ aimsAt }) => STATES.map((state) => world.shared(state, aimsAt))));
  });
  afterAll(() => world[Symbol.asyncDispose]());

  test.each(titled(OPERATIONS))('each caller gets what the table says from %s', async (_title, operation) => {
    expect(await check(world, operation, callers)).toEqual([]);
  });
});
