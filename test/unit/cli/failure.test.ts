import { Writable } from 'node:stream';
import { expect, test } from '@jest/globals';
import { report } from '../../../src/cli/failure.ts';
import { fromNatsError } from '../../../src/nats/errors.ts';
import { HubError } from '../../../src/std/errors.ts';

/** The text that `report` prints for an error. */
function saidOf(error: Error): string {
  let said = '';
  const screen = new Writable({
    write(chunk, _encoding, done) {
      said += String(chunk);
      done();
    },
  });
  report(error, screen, { json: false, debug: false });
  return said;
}

test('the hint refers to the configuration only if the limit is a configuration key', () => {
  const said = (limit: string): string => saidOf(new HubError('exhausted', 'no room', { limit }));
  expect(said('data.maxBytes')).toContain('the limit is data.maxBytes');
  expect(said('disk')).toBe('error: no room\n');
});

test.each(['AUTHORIZATION_VIOLATION', 'PERMISSIONS_VIOLATION'])(
  'a refusal by NATS (%s) gets no hint about broker tokens',
  (code) => {
    const said = saidOf(fromNatsError({ code, message: code }, 'connecting'));
    expect(said).toContain(code);
    expect(said).not.toContain('--token');
  },
);
