import { Writable } from 'node:stream';
import { expect, test } from '@jest/globals';
import { report } from '../../../src/cli/failure.ts';
import { fromNatsError } from '../../../src/nats/errors.ts';
import { HubError } from '../../../src/std/errors.ts';

/** The text that `report` prints for an error. */
function printed(error: Error): string {
  let text = '';
  const screen = new Writable({
    write(chunk, _encoding, done) {
      text += String(chunk);
      done();
    },
  });
  report(error, screen, { json: false, debug: false });
  return text;
}

test('the hint refers to the configuration only if the limit is a configuration key', () => {
  const text = (limit: string): string => printed(new HubError('exhausted', 'no room', { limit }));
  expect(text('data.maxBytes')).toContain('the limit is data.maxBytes');
  expect(text('disk')).toBe('error: no room\n');
});

test.each(['AUTHORIZATION_VIOLATION', 'PERMISSIONS_VIOLATION'])(
  'a refusal by NATS (%s) gets no hint about broker tokens',
  (code) => {
    const text = printed(fromNatsError({ code, message: code }, 'connecting'));
    expect(text).toContain(code);
    expect(text).not.toContain('--token');
  },
);
