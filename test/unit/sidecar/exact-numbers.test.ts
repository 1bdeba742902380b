import { expect, test } from '@jest/globals';
import { withExactNumbers } from '../../../src/sidecar/exact-numbers.ts';

test('large integers become strings, wherever the chunks of a response end', async () => {
  const bodyWith = (id: string) =>
    `: a "comment\r\ndata: {"é":"9007199254740993","n":7,"id":${id}}\n\n[${id}]`;
  const bytes = Buffer.from(bodyWith('-9007199254740993'));
  for (let at = 0; at <= bytes.length; at++) {
    const response = new Response(ReadableStream.from([bytes.subarray(0, at), bytes.subarray(at)]));
    expect(await withExactNumbers(response).text()).toBe(bodyWith('"-9007199254740993"'));
  }
});
