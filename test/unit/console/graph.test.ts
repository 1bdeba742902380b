import { expect, test } from '@jest/globals';
import { edgesOf } from '../../../console/src/screens/agents/edges.ts';
import { layOut } from '../../../console/src/screens/agents/graph-layout.ts';
import fc from '../../support/fast-check.ts';

test('the workers of one capability are drawn as that capability, and a worker of two as itself', () => {
  const flows = [
    { requester: 'web', mailbox: 'type:plan', tasks: 4 },
    { requester: 'planner-1', mailbox: 'type:search', tasks: 2 },
    { requester: 'planner-2', mailbox: 'type:search', tasks: 3 },
    { requester: 'both', mailbox: 'type:search', tasks: 1 },
  ];
  const agents = [
    { agent: 'planner-1', mailbox: 'type:plan' },
    { agent: 'planner-1', mailbox: 'reply:planner-1' },
    { agent: 'planner-2', mailbox: 'type:plan' },
    { agent: 'both', mailbox: 'type:plan' },
    { agent: 'both', mailbox: 'type:search' },
    { agent: 'web', mailbox: 'type:search', listener: true },
  ];
  expect(edgesOf(flows, agents)).toEqual([
    { from: 'type:plan', to: 'type:search', tasks: 5 },
    { from: 'web', to: 'type:plan', tasks: 4 },
    { from: 'both', to: 'type:search', tasks: 1 },
  ]);
});

test('every graph has a layout, also with cycles, loops and names such as __proto__', () => {
  const name = fc.constantFrom('', 'a', 'b', 'c', '__proto__', 'constructor');
  const links = fc.uniqueArray(fc.tuple(name, name), { minLength: 1, maxLength: 12, selector: String });
  const check = (links) => {
    const { nodes, edges, width, height } = layOut(links);
    expect(edges).toHaveLength(links.length);
    for (const { path } of edges) expect(path).toMatch(/^M[-\d.,C ]+$/);
    for (const { x, y } of nodes) expect(x > 0 && x < width && y > 0 && y < height).toBe(true);
  };
  fc.assert(fc.property(links, check), { numRuns: 60 });
});
