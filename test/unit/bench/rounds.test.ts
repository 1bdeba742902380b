import { describe, expect, test } from '@jest/globals';
import { answerOf, promptOf } from '../../bench/round-trips/templates.ts';
import { alternate, alternateRows, tableOf } from '../../bench/rounds.ts';

const FULL = { quick: false, showProgress() {} };

describe('the rounds of a benchmark', () => {
  test('reverse the order of the contenders in every other round', async () => {
    let turn = 0;
    const next = async (): Promise<number> => ++turn;
    expect(await alternate(FULL, { a: next, b: next })).toEqual({ a: [1, 4, 5], b: [2, 3, 6] });
  });

  test('end with the error of a contender that fails, so that no page lacks a peer', async () => {
    const contenders = { a: async () => 1, b: () => Promise.reject(new Error('b is missing')) };
    await expect(alternate(FULL, contenders)).rejects.toThrow('b is missing');
  });

  test('collect the rows that share a server by name', async () => {
    let turn = 0;
    const runs = await alternateRows(FULL, { server: async () => ({ a: ++turn, b: -turn }) });
    expect(runs).toEqual({ a: [1, 2, 3], b: [-1, -2, -3] });
  });

  test('give a table with medians and ranges, and a dash for a figure that a row lacks', () => {
    const runs = { a: [{ rate: 9000 }, { rate: 500 }, { rate: 612.4 }], b: [{}] };
    const { rows } = tableOf<{ rate?: number }>('Rates', runs, { rate: ({ rate }) => rate });
    expect(rows).toEqual([
      ['a', '612 (500 – 9,000)'],
      ['b', '–'],
    ]);
  });
});

describe('the templates of the round-trip benchmark', () => {
  test.each([
    [8, promptOf(8)],
    [100, promptOf(100)],
    [2, answerOf()],
  ])('have exactly %i KB of JSON', (kb, json) => {
    expect(Buffer.byteLength(json)).toBe(kb * 1024);
    expect(JSON.parse(json)).toMatchObject({ id: 0 });
  });
});
