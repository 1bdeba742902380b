import { format } from 'node:util';
import { expect, jest, test } from '@jest/globals';
import { pino } from 'pino';
import { guarded } from '../../../../src/client/async/guarded.ts';
import { warnings } from '../../../../src/client/base/logger.ts';

test.each([
  [
    'an error',
    () => {
      throw new Error('bug');
    },
  ],
  ['a rejection, which would end the process', () => Promise.reject(new Error('bug'))],
])('a pino logger works unchanged, and shows the origin of an error: %s', async (_what, callback) => {
  const lines: string[] = [];
  const logger = pino({}, { write: (line) => void lines.push(line) });
  guarded(logger, 'onProgress', callback)();
  await new Promise((resolve) => setImmediate(resolve));
  expect(lines.map((line) => JSON.parse(line) as object)).toMatchObject([
    {
      msg: 'onProgress has thrown',
      err: { message: 'bug', stack: expect.stringContaining('logger.test.ts') },
    },
  ]);
});

test("the default logger escapes control characters in users' text, and keeps stack traces readable", () => {
  const printed = jest.spyOn(console, 'error').mockReturnValue();
  const err = new Error('title\u001b]0;x\u0007', { cause: new Error('clear\u009b2J\r') });
  warnings.warn({ err, task: 'id\u001b[31m' }, 'a request waits: nobody works on a\u001b[2J\nb');
  const output = format(...(printed.mock.calls[0] as unknown[]));
  printed.mockRestore();
  expect(output.replaceAll('\n', '')).not.toMatch(/\p{Cc}/u);
  expect(output).toContain('nobody works on a\\x1B[2J\\x0Ab');
  expect(output).toMatch(/title\\x1B]0;x\\x07\n +at /);
  expect(output).toContain('clear\\x9B2J\\x0D');
});

test('no text of a user starts a line of the default logger, or reorders one', () => {
  const printed = jest.spyOn(console, 'error').mockReturnValue();
  const text = 'a\nagenthub: b\u2028agenthub: c\u202e';
  warnings.warn({ err: new Error(text), task: text }, text);
  const output = format(...(printed.mock.calls[0] as unknown[]));
  printed.mockRestore();
  expect(output.match(/^agenthub:|\u202e/gm)).toEqual(['agenthub:']);
});
