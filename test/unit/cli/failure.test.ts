import { Writable } from 'node:stream';
import { expect, test } from '@jest/globals';
import { report } from '../../../src/cli/failure.ts';
import { fromNatsError } from '../../../src/nats/errors.ts';
import { HubError } from '../../../src/std/errors.ts';

/** What people read of an error. */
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

test('nobody looks in the configuration for a limit that is the disk', () => {
  const said = (limit: string): string => saidOf(new HubError('exhausted', 'no room', { limit }));
  expect(said('data.maxBytes')).toContain('the limit is data.maxBytes');
  expect(said('disk')).toBe('error: no room\n');
});

test.each(['AUTHORIZATION_VIOLATION', 'PERMISSIONS_VIOLATION'])(
  'nobody whom NATS refuses (%s) is told to give a token of a broker',
  (code) => {
    const said = saidOf(fromNatsError({ code, message: code }, 'connecting'));
    expect(said).toContain(code);
    expect(said).not.toContain('--token');
  },
);
