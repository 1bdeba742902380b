import { create } from '@bufbuild/protobuf';
import { describe, expect, jest, test } from '@jest/globals';
import { UnsecuredJWT } from 'jose';
import { SigningKeys } from '../../../src/api/task-tokens/signing-key.ts';
import { identityOf } from '../../../src/api/task-tokens/task-identity.ts';
import type { TaskClaims } from '../../../src/api/task-tokens/token.ts';
import { signToken, verifyToken } from '../../../src/api/task-tokens/token.ts';
import { taskTokenIn } from '../../../src/auth/tokens.ts';
import { LocalStore } from '../../../src/cluster/local-store.ts';
import { HubError } from '../../../src/std/errors.ts';
import { systemRandom } from '../../../src/std/system.ts';
import { GetTaskResponseSchema, TaskState } from '../../../src/wire/gen/agenthub/v1/broker_pb.ts';
import { VirtualClock } from '../../support/clock.ts';
import { get, put, remove } from '../../support/fixtures/store.ts';

const DOCUMENT = 'task-token-key';
const NOW = 1_000_000_000_000;
const CLAIMS: TaskClaims = {
  namespace: 'acme',
  mailbox: 'type:chat',
  taskId: 'zwei – 二',
  requester: 'backend',
  acceptedAtMs: NOW - 5,
  allow: ['read'],
  iss: 'token:backend',
  exp: NOW / 1000 + 60,
};

/** A store, and the keys of any number of brokers that share it. */
function cluster() {
  const store = new LocalStore();
  const clock = new VirtualClock();
  return { store, clock, broker: () => new SigningKeys(store, clock, systemRandom) };
}

const encoded = (value: object) => Buffer.from(JSON.stringify(value)).toString('base64url');

test('a backup creates the key, unless the store is full', async () => {
  const save = jest.fn<() => Promise<void>>().mockRejectedValueOnce(new HubError('exhausted', 'full'));
  const store = new LocalStore({ load: async () => undefined, save });
  const keys = new SigningKeys(store, new VirtualClock(), systemRandom);
  expect(await keys.export()).toBeUndefined();
  const exported = await keys.export();
  expect(exported).toContain((await keys.current()).id);
});

describe('task tokens', () => {
  test('a token is accepted by another broker until the second at which it expires', async () => {
    const { broker } = cluster();
    const token = await signToken(CLAIMS, broker());
    expect(await verifyToken(token, broker(), NOW + 59_999)).toEqual(CLAIMS);
    await expect(verifyToken(token, broker(), NOW + 60_000)).rejects.toThrow('has expired');
  });

  test("hides its creator's credential, with which the holder could test guesses of a static token", async () => {
    const { broker } = cluster();
    const claims = { ...CLAIMS, credential: '0123456789abcdef' };
    const token = await signToken(claims, broker());
    expect(Buffer.from(token.split('.')[1]!, 'base64url').toString()).not.toContain(claims.credential);
    expect(await verifyToken(token, broker(), NOW)).toEqual(claims);
  });

  test.each<[string, (parts: string[]) => string | Promise<string>]>([
    ['changed claims', ([head, , mac]) => `${head}.${encoded({ ...CLAIMS, allow: ['cancel'] })}.${mac}`],
    ['no signature', ([head, claims]) => `${head}.${claims}.`],
    ['the algorithm none', () => `aht_${new UnsecuredJWT({ ...CLAIMS }).encode()}`],
    ["another cluster's key", () => signToken(CLAIMS, cluster().broker())],
    ['another prefix', (parts) => parts.join('.').replace('aht_', 'xyz_')],
    ['nothing after the prefix', () => 'aht_'],
  ])('a token with %s is refused', async (_what, forge) => {
    const keys = cluster().broker();
    const forged = await forge((await signToken(CLAIMS, keys)).split('.'));
    await expect(verifyToken(forged, keys, NOW)).rejects.toMatchObject({ code: 'unauthenticated' });
  });

  test('a task token is recognized in a header, but a static token with the same prefix is not', async () => {
    const token = await signToken(CLAIMS, cluster().broker());
    expect(taskTokenIn(`Bearer ${token}`)).toBe(token);
    expect(taskTokenIn('Bearer aht_a-static-token-of-an-agent')).toBeUndefined();
  });
});

describe('the signing key', () => {
  test('brokers that create the key at the same time agree on one', async () => {
    const { broker, store } = cluster();
    const keys = await Promise.all([broker(), broker(), broker()].map((one) => one.current()));
    expect(new Set(keys.map(({ id }) => id)).size).toBe(1);
    expect(await get(store, DOCUMENT)).toMatchObject({ revision: 1 });
  });

  test('unknown key ids create no key, share their reads, and do not hide a key that is created later', async () => {
    const { broker, store } = cluster();
    const verifier = broker();
    const reads = jest.spyOn(store, 'get');
    await Promise.all(Array.from({ length: 100 }, (_, index) => verifier.find(`forged-${index}`)));
    expect(reads).toHaveBeenCalledTimes(1);
    expect(await get(store, DOCUMENT)).toBeUndefined();
    const { id } = await broker().current();
    expect(await verifier.find(id)).toMatchObject({ id });
  });

  test('a deleted key is refused after ten seconds, and replaced by the next token', async () => {
    const { broker, store, clock } = cluster();
    const keys = broker();
    const { id } = await keys.current();
    await remove(store, DOCUMENT, 1);
    expect(await keys.find(id)).toMatchObject({ id });
    clock.advance(10_000);
    expect(await keys.find(id)).toBeUndefined();
    expect((await keys.current()).id).not.toBe(id);
  });

  test('an outage of the store is reported as unavailable, and the next call succeeds', async () => {
    const { broker, store } = cluster();
    const token = await signToken(CLAIMS, broker());
    const keys = broker();
    const outage = new HubError('unavailable', 'no leader');
    jest.spyOn(store, 'get').mockImplementationOnce((_key, done) => done(outage, undefined));
    await expect(verifyToken(token, keys, NOW)).rejects.toBe(outage);
    expect(await verifyToken(token, keys, NOW)).toEqual(CLAIMS);
  });

  test('an unreadable key is reported, and neither used nor replaced', async () => {
    const { broker, store } = cluster();
    await put(store, DOCUMENT, 'short.00', 0);
    await expect(broker().current()).rejects.toMatchObject({ code: 'corrupt' });
    expect(await get(store, DOCUMENT)).toMatchObject({ value: 'short.00' });
  });
});

describe('the identity of a task', () => {
  const record = { acceptedAtMs: 10n, result: { requester: 'ann', finishedAtMs: 20n } };
  const kept = (requester: string, at: bigint) => ({
    task: { requester, acceptedAtMs: at },
    result: { requester, finishedAtMs: at },
  });
  const dead = (acceptedAtMs: bigint) => ({
    task: { state: TaskState.DEAD, requester: 'ann', acceptedAtMs },
  });
  const ann = { requester: 'ann', acceptedAtMs: 10 };

  test.each([
    ['an unfinished task', ann, { task: { requester: 'ann', acceptedAtMs: 10n } }],
    ['a kept result with its record', ann, { ...kept('ann', 20n), record }],
    ['a dead letter with its record', ann, { ...dead(10n), record }],
    ['a dead letter with the record of an earlier task', undefined, { ...dead(30n), record }],
    ['a task of which only the outcome is known', undefined, { task: {} }],
    ["a kept result with the record of another requester's task", undefined, { ...kept('bob', 20n), record }],
    ['a kept result with the record of an earlier task', undefined, { ...kept('ann', 30n), record }],
  ])('the identity of %s is %j', (_what, identity, response) => {
    expect(identityOf(create(GetTaskResponseSchema, response))).toEqual(identity);
  });
});
