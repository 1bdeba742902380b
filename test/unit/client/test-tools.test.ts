/** The pure comparisons of the harness. The Python and Go SDKs run the same vectors. */
import { readFileSync } from 'node:fs';
import { expect, test } from '@jest/globals';
import type { Call } from '../../../src/client/testing/change-rules.ts';
import { areSwapped, lostCalls } from '../../../src/client/testing/change-rules.ts';
import { differences } from '../../../src/client/testing/comparison.ts';

const vectors = JSON.parse(readFileSync('test/conformance/sdk/test-tools.json', 'utf8'));

const calls = (list: string, isOld = true) =>
  list.split(' ').map((text) => {
    const [kind, name, id] = text.split(':');
    return { kind, name, id, text, isOld } as Call;
  });
const facts = (rows) => rows.map(([origin, label, text]) => ({ origin, label, text }));

for (const each of vectors.lostCalls)
  test(`lost calls: ${each.title}`, () => {
    const switched = [...calls(each.before), ...calls(each.after, false)];
    const found = lostCalls({ old: calls(each.old), new: calls(each.new), switched });
    expect(found.map(({ kind }) => kind)).toEqual(each.kinds);
  });

for (const each of vectors.areSwapped)
  test(`swapped results: ${each.old}, ${each.new}, ${each.switched}`, () => {
    const results = {
      old: each.old.split(' '),
      new: each.new.split(' '),
      switched: each.switched.split(' '),
    };
    expect(areSwapped(results)).toBe(each.expected);
  });

for (const each of vectors.differences)
  test(`differences: ${each.title}`, () => {
    const found = differences(facts(each.expected), facts(each.actual), new Set(each.varying));
    expect(found.map(({ label }) => label)).toEqual(each.labels);
  });
