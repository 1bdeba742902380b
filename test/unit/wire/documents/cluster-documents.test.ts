import { describe, expect, test } from '@jest/globals';
import { HubError } from '../../../../src/std/errors.ts';
import {
  readAssignment,
  readMember,
  readHeartbeat,
  readHandoverRequest,
  writeAssignment,
  writeMember,
  writeHeartbeat,
  writeHandoverRequest,
} from '../../../../src/wire/documents/cluster-documents.ts';
import fc from '../../../support/fast-check.ts';

const count = fc.nat(2 ** 31);
const name = fc.string({ minLength: 1 });

const member = fc.record({
  id: name,
  address: fc.string(),
  joinedAt: fc.nat(),
  version: fc.string(),
  level: count,
  draining: fc.boolean(),
  pool: name,
});
const assignment = fc.record({
  owners: fc.array(fc.string()),
  pins: fc.dictionary(fc.nat(1000).map(String), name, { noNullPrototype: true }),
});
const heartbeat = fc.record({
  id: name,
  n: count,
  leaving: fc.boolean(),
  claims: fc.array(fc.tuple(count, count, count)),
  vitals: fc.record({
    loadScore: fc.integer({ min: 0, max: 100 }).map((percent) => percent / 100),
    agents: count,
    sessions: count,
    tasksPerSecond: fc.nat(),
    full: fc.array(fc.tuple(count, fc.string(), fc.string())),
    recipients: fc.array(fc.tuple(count, count)),
  }),
});
const handoverRequest = fc.record({ shard: count, by: name, revision: count });

describe('cluster documents', () => {
  test('documents survive the round trip', () => {
    fc.assert(
      fc.property(member, assignment, heartbeat, handoverRequest, (one, two, three, four) => {
        expect(readMember(writeMember(one))).toEqual(one);
        expect(readAssignment(writeAssignment(two))).toEqual(two);
        expect(readHeartbeat(writeHeartbeat(three))).toEqual(three);
        expect(readHandoverRequest(writeHandoverRequest(four))).toEqual(four);
      }),
    );
  });

  test('unknown properties from a newer broker are ignored', () => {
    fc.assert(
      fc.property(member, heartbeat, (one, two) => {
        expect(readMember(JSON.stringify({ ...one, news: [1] }))).toEqual(one);
        const vitals = { ...two.vitals, news: {} };
        expect(readHeartbeat(Buffer.from(JSON.stringify({ ...two, vitals, news: null })))).toEqual(two);
      }),
    );
    expect(readAssignment('{"owners":["a"],"news":1}')).toEqual({ owners: ['a'], pins: {} });
  });

  test.each([
    '',
    '{',
    'null',
    '[]',
    '{"owners":[1]}',
    '{"owners":[],"pins":{"x":"a"}}',
    '{"owners":[],"pins":[]}',
  ])('the invalid document %s is refused', (text) => {
    for (const read of [
      () => readMember(text),
      () => readAssignment(text),
      () => readHeartbeat(Buffer.from(text)),
      () => readHandoverRequest(Buffer.from(text)),
    ]) {
      expect(read).toThrow(HubError);
    }
  });

  test('the error names the invalid property', () => {
    const text = writeMember({
      id: 'a',
      address: '',
      joinedAt: 0,
      version: '',
      level: 0,
      draining: false,
      pool: 'p',
    });
    expect(() => readMember(text.replace('false', '"no"'))).toThrow(/^invalid member document: draining: /);
  });
});
