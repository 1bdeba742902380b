import { expect, test } from '@jest/globals';
import { JsonText, serialize } from '../../../../src/transport/http/api/json.ts';
import fc from '../../../support/fast-check.ts';

test('a plain document is serialized as by JSON.stringify', () => {
  const property = fc.property(fc.jsonValue(), (value) => {
    const document = { absent: undefined, value };
    expect(serialize(document)).toBe(JSON.stringify(document));
  });
  fc.assert(property);
});

test('embedded JSON keeps its value, and has no line break that could end an event', () => {
  const property = fc.property(fc.jsonValue({ stringUnit: 'binary' }), (value) => {
    const text = JSON.stringify(value, undefined, '\r\n');
    const serialized = serialize([{ json: JsonText.of(text) }]);
    expect(serialized).not.toMatch(/[\r\n]/);
    expect(JSON.parse(serialized)).toEqual([{ json: JSON.parse(text) }]);
  });
  fc.assert(property);
});

test.each(['', '1,"state":"succeeded"', '1}', '"a\nb"', '1\n2'])('the text %j is not embedded', (text) => {
  expect(JsonText.of(text)).toBeUndefined();
});
