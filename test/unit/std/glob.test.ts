import { describe, expect, test } from '@jest/globals';
import { Glob } from '../../../src/std/glob.ts';
import fc from '../../support/fast-check.ts';

describe('a glob', () => {
  test.each([
    ['planner', 'planner'],
    ['', ''],
    ['*', ''],
    ['*', 'anything at all'],
    ['**', 'x'],
    ['agents_*', 'agents_'],
    ['agents_*', 'agents_17'],
    ['*@eu-west', 'planner@eu-west'],
    ['a*b*c', 'a-b-b-c'],
    ['?', 'x'],
    ['?', '🤖'],
    ['*🤖?', 'x🤖é'],
    ['v?.*', 'v1.'],
    ['*?', 'x'],
    ['a.b', 'a.b'],
    ['[ab]\\*', '[ab]\\*'],
    [`${'long-'.repeat(20)}*${'tail-'.repeat(20)}`, `${'long-'.repeat(20)}${'tail-'.repeat(21)}`],
  ])('%j matches %j', (pattern, text) => {
    expect(new Glob(pattern).matches(text)).toBe(true);
  });

  test.each([
    ['planner', 'planners'],
    ['planner', 'Planner'],
    ['', 'x'],
    ['?', ''],
    ['?', 'xy'],
    ['agents_*', 'agent_17'],
    ['*@eu-west', 'planner@eu-west-1'],
    ['a*b*c', 'acb'],
    ['a*a', 'a'],
    ['a.b', 'axb'],
    ['*?', ''],
    [`*${'x'.repeat(64)}`, 'x'.repeat(63)],
  ])('%j does not match %j', (pattern, text) => {
    expect(new Glob(pattern).matches(text)).toBe(false);
  });

  test('a pattern without * and ? is literal', () => {
    expect(new Glob('a.b').literal).toBe(true);
    expect(new Glob('a*').literal).toBe(false);
    expect(new Glob('a?').literal).toBe(false);
  });

  test('a glob matches the same texts as its equivalent regular expression', () => {
    const parts = fc.constantFrom('a', 'b', 'ab', '🤖', '*', '?', '.');
    const patterns = fc.array(parts, { maxLength: 80, size: 'max' }).map((symbols) => symbols.join(''));
    // Texts derived from the pattern find more bugs than random ones.
    const cases = patterns.chain((pattern) =>
      fc.record({
        pattern: fc.constant(pattern),
        fill: fc.array(fc.constantFrom('', 'a', 'b', 'abab', '🤖', '.'), { minLength: 1, maxLength: 9 }),
      }),
    );
    fc.assert(
      fc.property(cases, ({ pattern, fill }) => {
        let holes = 0;
        const text = pattern.replace(/[*?]/g, () => fill[holes++ % fill.length]!);
        const source = pattern.replace(/\./g, '\\.').replace(/\*+/g, '.*').replace(/\?/g, '.');
        // The regular expression may need exponential time where the glob does not.
        fc.pre((pattern.match(/\*+/g) ?? []).length <= 6);
        expect(new Glob(pattern).matches(text)).toBe(new RegExp(`^${source}$`, 'su').test(text));
      }),
      { numRuns: 1000 },
    );
  });

  test('a pattern that is exponential for a backtracking matcher is matched', () => {
    const pattern = '*a?'.repeat(80) + 'b';
    expect(new Glob(pattern).matches('a'.repeat(100_000))).toBe(false);
    expect(new Glob(pattern).matches('a'.repeat(100_000) + 'b')).toBe(true);
  });
});
