import { expect, test } from '@jest/globals';
import { ByteWriter } from '../../../../src/wire/codec/bytes.ts';

test.each(['a', 'é', '€', '😀', '\ud800'])('a long text of %j is written completely', (character) => {
  const value = character.repeat(400_000);
  const expected = Buffer.from(value);
  for (const method of ['utf8', 'longText', 'string'] as const) {
    const writer = new ByteWriter(expected.length);
    writer[method](value);
    expect(writer.written().subarray(-expected.length).equals(expected)).toBe(true);
  }
});

test('a large text and the small fields after it take little more than their size', () => {
  const writer = new ByteWriter();
  writer.string('x'.repeat(1_000_000));
  writer.string('text/plain');
  expect(writer.capacity).toBeLessThan(1_050_000);
});
