import { expect, test } from '@jest/globals';
import { checkAnswerers, mayAnswer } from '../../../src/core/answerers.ts';
import { NO_JOURNAL } from '../../../src/core/shard/journal-summary.ts';
import { decodeSummary, encodeSummary } from '../../../src/wire/records/journal-summary.ts';
import { decodeExtensions, encodeExtensions } from '../../../src/wire/records/task-snapshot.ts';

const sender = (name: string, groups: string[] = [], hasUnknownGroups = false) => ({
  name,
  groups,
  hasUnknownGroups,
});

const REQUESTER = { ...sender('jwt:a', ['buyers']), lacksManage: true };
const MANAGER = { ...sender('jwt:a', ['buyers']), isNotRequester: true };

test.each([
  [[], undefined, true],
  [['*'], undefined, false],
  [['group:clerks-*'], sender('jwt:a', ['x', 'clerks-eu']), true],
  [['group:clerks'], sender('jwt:group:clerks'), false],
  [['jwt:*@example.org'], sender('jwt:a@example.org'), true],
  [['jwt:*@example.org'], sender('task-token:jwt:a@example.org'), false],
  [['!jwt:a', 'group:clerks'], sender('jwt:a', ['clerks']), false],
  [['*', '!jwt:a%23EXT'], sender('jwt:a#EXT'), false],
  [['*', '!jwt:a%23EXT'], sender('task-token:jwt:a#EXT'), false],
  [['*', '!jwt:a'], sender('task-token:jwt:b'), true],
  [['*', '!group:guests'], sender('jwt:a'), true],
  [['*', '!group:guests'], sender('jwt:a', [], true), false],
  [['*', '!group:guests'], sender('task-token:jwt:a'), false],
  [[], REQUESTER, false],
  [['*'], REQUESTER, false],
  [['requester'], REQUESTER, true],
  [['jwt:*'], REQUESTER, true],
  [['group:buyers'], REQUESTER, true],
  [['requester', '!group:buyers'], REQUESTER, false],
  [[], MANAGER, true],
  [['requester'], MANAGER, false],
  [['requester', '*'], MANAGER, true],
  [['requester'], sender('jwt:a'), true],
  [['requester', 'jwt:a'], { ...REQUESTER, isNotRequester: true }, false],
])('whether %j accept %j: %s', (answerers, who, expected) => {
  expect(mayAnswer(answerers, who)).toBe(expected);
});

test.each([
  [[]],
  [['clerks']],
  [['group:']],
  [['!jwt:a']],
  [['*', '!']],
  [['*', '!requester']],
  [['*', '!!jwt:a']],
  [['jwt:a\n']],
  [Array(33).fill('*')],
])('%j are malformed', (answerers) => {
  expect(() => checkAnswerers(answerers)).toThrow(/answerers/);
});

test.each([10, 15, 16])('a journal with answerers is read under the tag %i', (tag) => {
  const stored = encodeExtensions({ journal: { ...NO_JOURNAL, hasAnswerers: true } });
  expect(stored[0]).toBe(16);
  stored[0] = tag;
  expect(decodeExtensions(stored).journal).toMatchObject({ hasAnswerers: true });
});

test('a summary stores each sender once', () => {
  const senders = [
    sender('jwt:a', ['g'.repeat(5000)]),
    sender('jwt:a'),
    sender('jwt:a', [], true),
    undefined,
    REQUESTER,
    MANAGER,
  ];
  const earlyInputs = Array.from({ length: 100 }, (_, at) => ({
    name: 'n',
    id: `${at}`,
    number: at + 1,
    sender: senders[at % senders.length],
  }));
  const bytes = encodeSummary({ ...NO_JOURNAL, earlyInputs });
  expect(bytes.length).toBeLessThan(7000);
  expect(decodeSummary(bytes).earlyInputs).toEqual(earlyInputs);
});
