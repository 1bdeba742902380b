/** Journals contain these values. If one changes, unfinished tasks lose their steps. */
import { expect, test } from '@jest/globals';
import { dataOfContexts, inputOf } from '../../../../src/client/ai-sdk/run-inputs.ts';
import { fingerprintOf, pathsIn } from '../../../../src/client/ai-sdk/state-values.ts';
import { withoutTimes } from '../../../../src/client/ai-sdk/times.ts';

class Customer {
  name = 'Ann';
  _cache = 'ignored';
}

const NOW = Date.UTC(2026, 2, 4, 5, 6, 7);
const shared = { item: 'tea' };
const cycle: unknown[] = ['tea'];
cycle.push(cycle);
const nested = (depth: number): unknown => (depth === 0 ? 'core' : [depth, nested(depth - 1)]);
const hidden = { getter: { get: () => 1, enumerable: true }, unlisted: { value: 1 } };

test.each([
  ['a text', 'Grüße 😀 \ud800', '3caf62f96124cd33a339419554edc1ef79522159a45eddcf2dbffed20d0750eb'],
  [
    'scalars',
    [7, '7', 7n, 2.5, NaN, true, null, undefined, Symbol('s')],
    '74a4a8f37c068d7f5194dd149c8237c376aecc8f115355ef6ac8845cf40be17c',
  ],
  [
    'a function',
    { name: 'Ann', tool: () => 1 },
    '1aad0f03f4110a2b5bf4b25b9daf14eac7fd09099f37031aeedde2a317766278',
  ],
  [
    'bytes',
    [Uint8Array.of(0, 255), Buffer.from('tea'), Uint8Array.of(1).buffer],
    '3bad4922a3ccf459553340a8a0001407776683520f142ad68fe99a22f996d2b6',
  ],
  [
    'another typed array',
    Float32Array.of(1),
    '6e340b9cffb37a989ca544e6bb780a2c78901d3fb33738768511a30617afa01d',
  ],
  [
    'dates and a URL',
    [new Date(NOW), new Date(NaN), new URL('https://example.com/a?b')],
    '17ea6bf88f68f4599a83d80409e94f2944a317de44b01a63aa211b1f9d2e10c8',
  ],
  [
    'a set and a map',
    [new Set(['b', 'a']), new Map([[shared, 1]])],
    '45699fc7bef861163eaed244d7cd175e012fd666e7313657c8950030d7df4c01',
  ],
  [
    'a plain object',
    { b: 1, a: 2, _id: 3, absent: undefined },
    'dde8544ed1aec99426e86ddf5f0aa77749c19cee1b1469223e2d531c4fb2477e',
  ],
  [
    'hidden fields',
    Object.defineProperties({ a: 1 }, hidden),
    '7927937eec5555aae4552d545a951d876ed4f1d4f62c1d6357c6a19f6117375c',
  ],
  ['an instance', new Customer(), '12b884435072c2592050a6101c5bdbecb40bbd9bbfee2ec34140bae17880a030'],
  [
    'a connection',
    { client: { on() {}, bytesRead: 7 } },
    '50eac28a1ed330d9c8dc1741a64178db4f45a8e4955cb4c88d606d68fe3d90cb',
  ],
  ['a repeated object', [shared, shared], '0b3f7ff955acfb6fcd9b0f115d99e46ea3c4f54f5624c059a25a51a6c1438c6c'],
  ['a cycle', cycle, '4355073d0d8f196738057a7ebe8bcb89d5f67c6e33bb1b5e59d64bb588ae41f3'],
  [
    'a value that is too deep',
    nested(14),
    '9997369fe8033bc080b49f023f37d34a53181f08dde227eaf204688016b42884',
  ],
])('%s keeps its fingerprint', (_name, value, released) => {
  expect(fingerprintOf(value)).toBe(released);
});

test.each([
  [
    'times of day',
    'at 5:06, 05:06:07 and 05:06:07.089',
    'f544479fa744ec45700c858a2ed5c6ce61c2723be69d4006e2b2d245d8f54cee',
  ],
  [
    'near and distant dates',
    '2026-03-02, 2026-03-03, 2026-03-05, 2026-03-06',
    '7f3a6db157810e70091e7387be073ed510ed446bab9ac0fa6ee0368c03e9361f',
  ],
  [
    'Unix times and an id',
    [NOW, NOW / 1000, 1_234_567_890],
    '716fe1c325818b5f8989bf515b899559f9c7f804ce2569b46d3acd295fd24230',
  ],
  [
    'objects with times',
    [new Date(NOW), new URL(`https://example.com/?at=${NOW}`)],
    '40e85fa766a07cc751f9566120731ca49cfc1afdd46440724e2484c74ebf2cd9',
  ],
])('%s keep their fingerprint without the clock', (_name, value, released) => {
  expect(fingerprintOf(value, (text) => withoutTimes(text, NOW, NOW))).toBe(released);
});

test('the input of a run keeps its hashes', () => {
  const contexts = { runtimeContext: { user: 'Ann' }, toolsContext: { pay: { euros: 4 } } };
  const messages = [
    { role: 'system', content: 'Be brief.' },
    { role: 'user', content: 'At 5:06' },
  ];
  expect(inputOf(messages, contexts, (text) => withoutTimes(text, NOW, NOW))).toEqual({
    exact: ['37f044ffa7ad77d2', 'dd650979ef5f9a42'],
    timeless: ['682484c6fb23fb8e', 'dd650979ef5f9a42'],
  });
});

test('the data of contexts keeps its fingerprint', () => {
  const runtimeContext = { customer: new Customer(), pool: { close() {}, idle: 2 }, db: null };
  const toolsContext = { find: { rows: Array(2_000).fill('tea') } };
  expect(fingerprintOf(dataOfContexts({ runtimeContext, toolsContext }))).toBe(
    '77a08e29ffc190ca23cf70a012a0e969a649526f1615b2901c7d9f6df74b7b48',
  );
});

test('the objects in a state keep their paths', () => {
  const state = { 'a/b': [{}], set: new Set([{}]), map: new Map([[shared, {}]]) };
  expect([...pathsIn(state).values()].join(' ')).toBe(
    ' /a//b /a//b/0 /set /set/0 /map /map/5cf5b33702219cac87cca3b77fd16775e02a11735da93cdb859f2f78d4ff7bac',
  );
});
