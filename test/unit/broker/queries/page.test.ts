import { describe, expect, test } from '@jest/globals';
import { Page } from '../../../../src/broker/queries/page.ts';
import fc from '../../../support/fast-check.ts';

describe('pagination', () => {
  test('the pages list every item once and in order, whatever the order of the input', () => {
    const keys = fc.uniqueArray(fc.string({ minLength: 1, unit: 'grapheme-ascii' }), { maxLength: 300 });
    fc.assert(
      fc.property(keys, fc.integer({ min: 1, max: 40 }), (all, pageSize) => {
        const seen: string[] = [];
        let pageToken = '';
        do {
          const page = new Page<string>({ pageSize, pageToken });
          for (const key of all) page.offer(key, () => key);
          const { items, nextPageToken } = page.finish();
          expect(items.length).toBeLessThanOrEqual(pageSize);
          seen.push(...items);
          pageToken = nextPageToken;
        } while (pageToken !== '');
        expect(seen).toEqual([...all].sort((a, b) => (a < b ? -1 : 1)));
      }),
    );
  });

  test('the next page continues after a key that was removed', () => {
    const first = new Page<string>({ pageSize: 2, pageToken: '' });
    for (const key of ['a', 'b', 'c', 'd']) first.offer(key, () => key);
    const { nextPageToken: pageToken } = first.finish();
    const second = new Page<string>({ pageSize: 2, pageToken });
    for (const key of ['a', 'd']) second.offer(key, () => key);
    expect(second.finish()).toEqual({ items: ['d'], nextPageToken: '' });
  });

  test.each([
    [{ pageSize: 1001, pageToken: '' }, 'page_size'],
    [{ pageSize: 1, pageToken: 'no token!' }, 'page_token'],
    [{ pageSize: 1, pageToken: '_w' }, 'page_token'],
  ])('the page request %o is refused', (request, field) => {
    expect(() => new Page(request)).toThrow(expect.objectContaining({ code: 'invalid', field }));
  });
});

test('skipping the keys whose prefix is after the page leaves the page as it is', () => {
  const names = Array.from({ length: 60 }, (_, index) => `agent-${(index * 7) % 20}`);
  const keys = names.map((name, index) => `${name}\n${99 - index}`);
  const page = new Page<string>({ pageSize: 2, pageToken: '' });
  let skipped = 0;
  for (const [index, key] of keys.entries()) {
    if (page.endsBefore(names[index]!)) skipped++;
    else page.offer(key, () => key);
  }
  expect(skipped).toBeGreaterThan(0);
  expect(page.finish().items).toEqual(keys.toSorted().slice(0, 2));
});
