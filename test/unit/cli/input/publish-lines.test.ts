import { Readable } from 'node:stream';
import { expect, test } from '@jest/globals';
import { publishLines } from '../../../../src/cli/input/publish-lines.ts';
import { HubError } from '../../../../src/std/errors.ts';

/** Publishes Latin-1 input to a broker that refuses the payload `big`, and does not acknowledge `late`. */
function published(input: string): Promise<number> {
  const publish = (payload: string): Promise<void> => {
    if (payload === 'big') return Promise.reject(new HubError('invalid', 'too large'));
    return payload === 'late' ? Promise.reject(new HubError('deadline', 'no answer')) : Promise.resolve();
  };
  return publishLines(Readable.from([Buffer.from(input, 'latin1')]), publish, () => {});
}

test.each([
  [
    'an invalid first line',
    '\n\u00e9\nb\n',
    'after 0 accepted tasks: line 2 is not valid UTF-8',
    ['lines published: none', 'lines not published: 1 to the end'],
  ],
  [
    'an invalid line after blank ones',
    'a\n\n \n\u00e9\nb\n',
    'after 1 accepted tasks: line 4 is not valid UTF-8',
    ['lines published: 1 to 3', 'lines not published: 4 to the end'],
  ],
  [
    'a refusal among accepted lines',
    'a\nbig\nc\nd\n',
    'after 3 accepted tasks: line 2: too large',
    ['lines published: 1, 3 to 4', 'lines not published: 2, 5 to the end'],
  ],
  [
    'a refusal that starts the second batch',
    `${'a\n'.repeat(1000)}big\n`,
    'after 1000 accepted tasks: line 1001: too large',
    ['lines published: 1 to 1000', 'lines not published: 1001 to the end'],
  ],
  [
    'a missing acknowledgement',
    'a\nlate\nlate\n',
    'after 1 accepted tasks: line 2: no answer',
    ['lines published: 1', 'lines that may be published: 2 to 3', 'lines not published: 4 to the end'],
  ],
])('the error for %s reports which lines were published', async (_name, input, cause, summary) => {
  const message = await published(input).then(String, (error: Error) => error.message);
  expect(message.split('\n')).toEqual([expect.stringContaining(cause), ...summary]);
});

test('empty input publishes nothing', async () => {
  expect(await published('')).toBe(0);
});
