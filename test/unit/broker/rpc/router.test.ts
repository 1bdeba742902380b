import { expect, test } from '@jest/globals';
import type { Codec, RpcMethod } from '../../../../src/broker/rpc/method.ts';
import type { ShardRpcHandler } from '../../../../src/broker/rpc/local-call.ts';
import type { PartialResponses, ShardRpc } from '../../../../src/broker/rpc/shard-rpc.ts';
import { Router } from '../../../../src/broker/rpc/router.ts';
import type { Done } from '../../../../src/std/done.ts';
import { HubError } from '../../../../src/std/errors.ts';
import { VirtualClock } from '../../../support/clock.ts';
import { FakeCluster } from '../../../support/fixtures/peers.ts';

const SHARDS = 6;

const json: Codec<unknown> = {
  write: (value) => Buffer.from(JSON.stringify(value)),
  read: (bytes) => JSON.parse(bytes.toString()) as unknown,
};

const WHO: RpcMethod<string, string> = {
  name: 'Who',
  request: json as Codec<string>,
  response: json as Codec<string>,
};

/** Three brokers, two shards each. */
function threeBrokers(handler?: (id: string) => ShardRpcHandler<string, string>, idempotent = true) {
  const clock = new VirtualClock();
  const network = new FakeCluster(clock);
  const rpcs: ShardRpc<string, string>[] = [];
  const routers: Router[] = [];
  const ids = ['a', 'b', 'c'];
  for (const id of ids) {
    const peers = network.add(id);
    const shards = { count: SHARDS, owner: (shard: number) => peers.owner(shard) };
    const router = new Router({ cluster: peers.cluster, peers, clock, shards });
    routers.push(router);
    const plain: ShardRpcHandler<string, string> = (request, some, done) =>
      done(undefined, `${id} ${request} ${some.map(({ shard }) => shard).join()}`);
    rpcs.push(router.defineShardRpc(WHO, idempotent, handler?.(id) ?? plain));
  }
  for (let shard = 0; shard < SHARDS; shard++) network.serve(shard, ids[Math.floor(shard / 2)]!);
  return { clock, hood: network, questions: rpcs, routers, first: rpcs[0]! };
}

/** Records the outcome of a call. */
class CallOutcome<T> {
  error: HubError | undefined;
  value: T | undefined;
  times = 0;
  readonly done: Done<T> = (error, value) => {
    this.times++;
    this.error = error;
    this.value = value;
  };
}

test('a call goes to the owner of its shard, and a local call completes synchronously', () => {
  const { clock, questions: rpcs, first } = threeBrokers();
  const near = new CallOutcome<string>();
  first.call(1, 'x', near.done);
  expect(near.value).toBe('a x 1');
  expect(clock.pending).toBe(0);
  for (const rpc of rpcs) {
    const far = new CallOutcome<string>();
    rpc.call(4, 'y', far.done);
    clock.run(() => far.times > 0);
    expect(far.value).toBe('c y 4');
  }
});

test('a scatter-gather call covers each shard once', () => {
  const { clock, first, hood: network } = threeBrokers();
  const all = new CallOutcome<readonly string[]>();
  first.callAll('x', all.done);
  clock.run(() => all.times > 0);
  expect([...all.value!].sort()).toEqual(['a x 0,1', 'b x 2,3', 'c x 4,5']);
  expect(['b', 'c'].map((id) => network.neighbours.get(id)!.calls)).toEqual([['Who'], ['Who']]);
  clock.run();
  expect(all.times).toBe(1);
});

test('a scatter-gather call ends at the first response that is enough', () => {
  const { clock, first, hood: network } = threeBrokers();
  network.neighbours.get('c')!.mute = true;
  const all = new CallOutcome<readonly string[]>();
  first.callAll('x', all.done, (response) => response.startsWith('b'));
  clock.advance(1);
  expect(all.value).toContain('b x 2,3');
  clock.run();
  expect(all.times).toBe(1);
});

test('a call waits while a shard has no owner, and goes to the next one', () => {
  const { clock, first, hood: network } = threeBrokers();
  network.release(3);
  const all = new CallOutcome<readonly string[]>();
  first.callAll('x', all.done);
  clock.advance(1500);
  expect(all.times).toBe(0);
  network.serve(3, 'c');
  clock.advance(100);
  expect([...all.value!].sort()).toEqual(['a x 0,1', 'b x 2', 'c x 3', 'c x 4,5']);
});

test('the timeout for a missing owner does not apply once a new owner has the call', () => {
  const held: Done<string>[] = [];
  const { clock, first, hood: network } = threeBrokers(() => (_request, _some, done) => void held.push(done));
  network.release(3);
  const one = new CallOutcome<string>();
  first.call(3, 'x', one.done);
  clock.advance(100);
  network.serve(3, 'c');
  clock.advance(5000);
  expect(one.times).toBe(0);
  held[0]!(undefined, 'at last');
  clock.advance(100);
  expect(one.value).toBe('at last');
});

test('a shard that stays without an owner makes the call unavailable, never incomplete', () => {
  const { clock, first, hood: network } = threeBrokers();
  network.release(3);
  const all = new CallOutcome<readonly string[]>();
  first.callAll('x', all.done);
  clock.run(() => all.times > 0);
  expect(all.error).toMatchObject({ code: 'unavailable', retryAfterMs: 1000 });
  expect(all.error?.message).toContain('shard 3');
});

test('the timeout for a missing owner expires even if the clock is set back', () => {
  const { clock, first, hood: network } = threeBrokers();
  network.release(3);
  const one = new CallOutcome<string>();
  first.call(3, 'x', one.done);
  clock.advance(1000);
  clock.set(-3_600_000);
  clock.advance(5000);
  expect(one.error?.code).toBe('unavailable');
});

test('a pool without brokers is named in the error, and in a partial result', () => {
  const { clock, first, hood: network } = threeBrokers();
  network.pools = [
    { name: 'default', first: 0, shards: 4 },
    { name: 'eu', first: 4, shards: 2 },
  ];
  for (const shard of [4, 5]) network.release(shard);
  const served = new CallOutcome<PartialResponses<string>>();
  first.callAvailable('x', served.done);
  clock.advance(1);
  expect(served.value).toEqual({ responses: ['a x 0,1', 'b x 2,3'], missingPools: ['eu'] });
  const all = new CallOutcome<readonly string[]>();
  first.callAll('x', all.done);
  clock.run(() => all.times > 0);
  expect(all.error).toMatchObject({
    code: 'unavailable',
    message: 'the pool eu has no broker; start one with --cluster-pool eu, or change the placement rules',
  });
  // A shard of a pool that has brokers is not omitted, because one of them is about to own it.
  network.release(3);
  const incomplete = new CallOutcome<PartialResponses<string>>();
  first.callAvailable('x', incomplete.done);
  clock.run(() => incomplete.times > 0);
  expect(incomplete.error?.message).toContain('shard 3');
});

test('a pool that loses its last broker during a call is omitted and named', () => {
  const { clock, first, hood: network } = threeBrokers();
  network.pools = [
    { name: 'default', first: 0, shards: 4 },
    { name: 'eu', first: 4, shards: 2 },
  ];
  const served = new CallOutcome<PartialResponses<string>>();
  first.callAvailable('x', served.done);
  network.neighbours.get('c')!.live = false;
  for (const shard of [4, 5]) network.release(shard);
  clock.run(() => served.times > 0);
  expect(served.value).toEqual({ responses: ['a x 0,1', 'b x 2,3'], missingPools: ['eu'] });
});

test('a call to a former owner is routed again', () => {
  const { clock, first, hood: network } = threeBrokers();
  const one = new CallOutcome<string>();
  first.call(4, 'x', one.done);
  // The shard moves while the call is in flight.
  network.serve(4, 'b');
  clock.advance(100);
  expect(one.value).toBe('b x 4');
});

test('an idempotent call is retried at the next owner if the broker dies', () => {
  const { clock, first, hood: network } = threeBrokers();
  const one = new CallOutcome<string>();
  network.neighbours.get('c')!.mute = true;
  first.call(4, 'x', one.done);
  clock.advance(1000);
  expect(one.times).toBe(0);
  network.neighbours.get('c')!.live = false;
  network.release(4);
  clock.advance(1000);
  network.serve(4, 'b');
  clock.advance(100);
  expect(one.value).toBe('b x 4');
});

test('a call that is not idempotent is not retried if its outcome is unknown', () => {
  const { clock, first, hood: network } = threeBrokers(undefined, false);
  const one = new CallOutcome<string>();
  network.neighbours.get('c')!.mute = true;
  first.call(4, 'x', one.done);
  clock.advance(10);
  network.neighbours.get('c')!.live = false;
  network.serve(4, 'b');
  clock.advance(1000);
  expect(one.error?.code).toBe('unavailable');
  expect(network.neighbours.get('b')!.calls).toEqual([]);
});

test('a live broker that does not respond makes the call unavailable', () => {
  const { clock, first, hood: network } = threeBrokers();
  network.neighbours.get('b')!.mute = true;
  const all = new CallOutcome<readonly string[]>();
  first.callAll('x', all.done);
  clock.run(() => all.times > 0);
  expect(all.error?.code).toBe('unavailable');
});

test('an error of the handler becomes the error of the call', () => {
  const { clock, first } = threeBrokers(() => () => {
    throw new HubError('invalid', 'no such thing', { field: 'thing' });
  });
  for (const shard of [0, 5]) {
    const one = new CallOutcome<string>();
    first.call(shard, 'x', one.done);
    clock.run(() => one.times > 0);
    expect(one.error).toMatchObject({ code: 'invalid', field: 'thing' });
  }
});

test.each([
  ['is retried if it is idempotent', true],
  ['fails if it is not idempotent', false],
])('a call whose shard is taken over before the response %s', (_what, idempotent) => {
  const held: Done<string>[] = [];
  const {
    clock,
    questions: rpcs,
    hood: network,
  } = threeBrokers(
    (id) => (request, some, done) => {
      if (id === 'c') held.push(done);
      else done(undefined, `${id} ${request} ${some.map(({ shard }) => shard).join()}`);
    },
    idempotent,
  );
  for (const rpc of rpcs) {
    network.serve(4, 'c');
    const one = new CallOutcome<string>();
    rpc.call(4, 'x', one.done);
    clock.advance(100);
    expect(one.times).toBe(0);
    network.serve(4, 'b');
    clock.advance(200);
    if (idempotent) expect(one.value).toBe('b x 4');
    else expect(one.error?.code).toBe('unavailable');
    for (const late of held.splice(0)) late(undefined, 'late');
    clock.run();
    expect(one.times).toBe(1);
  }
});

test('a call to all brokers has a response or an error for each live broker', () => {
  const clock = new VirtualClock();
  const network = new FakeCluster(clock);
  const rpcs = ['a', 'b', 'c', 'd'].map((id) => {
    const peers = network.add(id);
    const shards = { count: SHARDS, owner: () => undefined };
    const router = new Router({ cluster: peers.cluster, peers, clock, shards });
    return router.defineBrokerRpc(WHO, (request, done) => done(undefined, `${id} ${request}`));
  });
  network.neighbours.get('c')!.mute = true;
  let answers: readonly unknown[] | undefined;
  rpcs[0]!.callEach('x', 500, (all) => {
    answers = all.map(({ broker, response, error }) => [broker, response ?? error?.code]);
  });
  // This broker dies during the call, and is omitted.
  network.neighbours.get('d')!.live = false;
  clock.run(() => answers !== undefined);
  expect(answers).toEqual([
    ['a', 'a x'],
    ['b', 'b x'],
    ['c', 'unavailable'],
  ]);
});
