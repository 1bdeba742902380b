import { describe, expect, test } from '@jest/globals';
import { highestLoad } from '../../bench/streams/highest-load.ts';
import { Answer, tokenOf } from '../../bench/streams/tokens.ts';

describe('the check of an answer', () => {
  const [first, second, last] = [tokenOf(0, 10, false), tokenOf(1, 30, false), tokenOf(2, 50.5, true)];
  const read = (texts: readonly string[]): number[] => {
    const dueTimes: number[] = [];
    const answer = new Answer((dueMs) => dueTimes.push(dueMs));
    for (const text of texts) answer.add(text);
    answer.end();
    return dueTimes;
  };

  test('accepts tokens that a server has joined', () => {
    expect(read([first, second + last])).toEqual([10, 30, 50.5]);
  });

  test.each([
    ['a lost token', [first, last], 'after 1 tokens'],
    ['a repeated token', [first, first, second, last], 'after 1 tokens'],
    ['a repeated last token', [first, second, last, last], 'after 3 tokens'],
    ['swapped tokens', [second, first, last], 'after 0 tokens'],
    ['a lost last token', [first, second], 'cut off'],
  ])('refuses %s', (_name, texts, message) => {
    expect(() => read(texts)).toThrow(message);
  });
});

describe('the search for the highest load', () => {
  const search = async (capacity: number, expected?: number, sustained = capacity) => {
    const tried: number[] = [];
    const measure = (chats: number): Promise<number> => {
      tried.push(chats);
      return Promise.resolve(chats);
    };
    const confirm = (chats: number): Promise<number> =>
      Promise.resolve(chats <= sustained ? chats : Infinity);
    const keepsUp = (chats: number): boolean => chats <= capacity;
    return {
      found: await highestLoad({ chats: 100, perDoubling: 2, measure, confirm, keepsUp }, expected),
      tried,
    };
  };

  test.each([
    [300, undefined, 283],
    [40, undefined, 35],
    [300, 25, 283],
    [300, 1600, 283],
    [0, undefined, undefined],
  ])('with a capacity of %d and the expectation %s finds %s', async (capacity, expected, found) => {
    expect((await search(capacity, expected)).found).toBe(found);
  });

  test.each([
    [150, 141],
    [0, undefined],
  ])('with a capacity of only %d in a long window finds %s', async (sustained, found) => {
    expect((await search(300, undefined, sustained)).found).toBe(found);
  });

  test('finds an earlier result again with two short loads', async () => {
    expect((await search(300, 283)).tried).toEqual([283, 400]);
  });
});
