import { Cells } from './cells.ts';
import type { Caller } from './configurations.ts';
import type { Operation } from './operation.ts';
import { titleOf } from './operations.ts';
import { faultsOf } from './verdict.ts';
import type { World } from './world.ts';

/** Runs a row for each caller. Returns each difference from the table, as `configuration | caller | operation | fault`. */
export async function check(
  world: World,
  operation: Operation,
  callers: readonly Caller[],
): Promise<string[]> {
  const cells = new Cells(world, operation);
  const faults: string[] = [];
  for (const caller of callers) {
    const found = await cells.observe(caller).then(
      (observations) => faultsOf(operation, caller, observations, world.references),
      (error: Error) => [error.message],
    );
    faults.push(
      ...found.map((fault) => [world.configuration.name, caller.name, titleOf(operation), fault].join(' | ')),
    );
  }
  return faults;
}
