import { expect, test } from '@jest/globals';
import type { Done } from '../../../../src/std/done.ts';
import type { Codec, RpcMethod } from '../../../../src/broker/rpc/method.ts';
import type { Served, ShardRpcHandler, ShardRpc } from '../../../../src/broker/rpc/router.ts';
import { Router } from '../../../../src/broker/rpc/router.ts';
import { HubError } from '../../../../src/std/errors.ts';
import { VirtualClock } from '../../../support/clock.ts';
import { Neighbourhood } from '../../../support/peers.ts';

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
function three(answerer?: (id: string) => ShardRpcHandler<string, string>, repeatable = true) {
  const clock = new VirtualClock();
  const hood = new Neighbourhood(clock);
  const questions: ShardRpc<string, string>[] = [];
  const routers: Router[] = [];
  const ids = ['a', 'b', 'c'];
  for (const id of ids) {
    const peers = hood.add(id);
    const shards = { count: SHARDS, owner: (shard: number) => peers.owner(shard) };
    const router = new Router({ cluster: peers.cluster, peers, clock, shards });
    routers.push(router);
    const plain: ShardRpcHandler<string, string> = (request, some, done) =>
      done(undefined, `${id} ${request} ${some.join()}`);
    questions.push(router.defineShardRpc(WHO, repeatable, answerer?.(id) ?? plain));
  }
  for (let shard = 0; shard < SHARDS; shard++) hood.serve(shard, ids[Math.floor(shard / 2)]!);
  return { clock, hood, questions, routers, first: questions[0]! };
}

/** Records the outcome of a call. */
class Ending<T> {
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
  const { clock, questions, first } = three();
  const near = new Ending<string>();
  first.ofShard(1, 'x', near.done);
  expect(near.value).toBe('a x 1');
  expect(clock.pending).toBe(0);
  for (const question of questions) {
    const far = new Ending<string>();
    question.ofShard(4, 'y', far.done);
    clock.run(() => far.times > 0);
    expect(far.value).toBe('c y 4');
  }
});

test('a scatter-gather call covers each shard once', () => {
  const { clock, first, hood } = three();
  const all = new Ending<readonly string[]>();
  first.ofAll('x', all.done);
  clock.run(() => all.times > 0);
  expect([...all.value!].sort()).toEqual(['a x 0,1', 'b x 2,3', 'c x 4,5']);
  expect(['b', 'c'].map((id) => hood.neighbours.get(id)!.heard)).toEqual([['Who'], ['Who']]);
  clock.run();
  expect(all.times).toBe(1);
});

test('a scatter-gather call ends at the first response that is enough', () => {
  const { clock, first, hood } = three();
  hood.neighbours.get('c')!.mute = true;
  const all = new Ending<readonly string[]>();
  first.ofAll('x', all.done, (response) => response.startsWith('b'));
  clock.advance(1);
  expect(all.value).toContain('b x 2,3');
  clock.run();
  expect(all.times).toBe(1);
});

test('a call waits while a shard has no owner, and goes to the next one', () => {
  const { clock, first, hood } = three();
  hood.release(3);
  const all = new Ending<readonly string[]>();
  first.ofAll('x', all.done);
  clock.advance(1500);
  expect(all.times).toBe(0);
  hood.serve(3, 'c');
  clock.advance(100);
  expect([...all.value!].sort()).toEqual(['a x 0,1', 'b x 2', 'c x 3', 'c x 4,5']);
});

test('the timeout for a missing owner does not apply once a new owner has the call', () => {
  const held: Done<string>[] = [];
  const { clock, first, hood } = three(() => (_request, _some, done) => void held.push(done));
  hood.release(3);
  const one = new Ending<string>();
  first.ofShard(3, 'x', one.done);
  clock.advance(100);
  hood.serve(3, 'c');
  clock.advance(5000);
  expect(one.times).toBe(0);
  held[0]!(undefined, 'at last');
  clock.advance(100);
  expect(one.value).toBe('at last');
});

test('a shard that stays without an owner makes the call unavailable, never incomplete', () => {
  const { clock, first, hood } = three();
  hood.release(3);
  const all = new Ending<readonly string[]>();
  first.ofAll('x', all.done);
  clock.run(() => all.times > 0);
  expect(all.error).toMatchObject({ code: 'unavailable', retryAfterMs: 1000 });
  expect(all.error?.message).toContain('shard 3');
});

test('the timeout for a missing owner expires even if the clock is set back', () => {
  const { clock, first, hood } = three();
  hood.release(3);
  const one = new Ending<string>();
  first.ofShard(3, 'x', one.done);
  clock.advance(1000);
  clock.set(-3_600_000);
  clock.advance(5000);
  expect(one.error?.code).toBe('unavailable');
});

test('a pool without brokers is named in the error, and in a partial result', () => {
  const { clock, first, hood } = three();
  hood.pools = [
    { name: 'default', first: 0, shards: 4 },
    { name: 'eu', first: 4, shards: 2 },
  ];
  for (const shard of [4, 5]) hood.release(shard);
  const served = new Ending<Served<string>>();
  first.ofServed('x', served.done);
  clock.advance(1);
  expect(served.value).toEqual({ answers: ['a x 0,1', 'b x 2,3'], missingPools: ['eu'] });
  const all = new Ending<readonly string[]>();
  first.ofAll('x', all.done);
  clock.run(() => all.times > 0);
  expect(all.error).toMatchObject({
    code: 'unavailable',
    message: 'the pool eu has no broker; start one with --cluster-pool eu, or change the placement rules',
  });
  // A shard of a pool that has brokers is not omitted, because one of them is about to own it.
  hood.release(3);
  const incomplete = new Ending<Served<string>>();
  first.ofServed('x', incomplete.done);
  clock.run(() => incomplete.times > 0);
  expect(incomplete.error?.message).toContain('shard 3');
});

test('a pool that loses its last broker during a call is omitted and named', () => {
  const { clock, first, hood } = three();
  hood.pools = [
    { name: 'default', first: 0, shards: 4 },
    { name: 'eu', first: 4, shards: 2 },
  ];
  const served = new Ending<Served<string>>();
  first.ofServed('x', served.done);
  hood.neighbours.get('c')!.live = false;
  for (const shard of [4, 5]) hood.release(shard);
  clock.run(() => served.times > 0);
  expect(served.value).toEqual({ answers: ['a x 0,1', 'b x 2,3'], missingPools: ['eu'] });
});

test('a call to a former owner is routed again', () => {
  const { clock, first, hood } = three();
  const one = new Ending<string>();
  first.ofShard(4, 'x', one.done);
  // The shard moves while the call is in flight.
  hood.serve(4, 'b');
  clock.advance(100);
  expect(one.value).toBe('b x 4');
});

test('an idempotent call is retried at the next owner if the broker dies', () => {
  const { clock, first, hood } = three();
  const one = new Ending<string>();
  hood.neighbours.get('c')!.mute = true;
  first.ofShard(4, 'x', one.done);
  clock.advance(1000);
  expect(one.times).toBe(0);
  hood.neighbours.get('c')!.live = false;
  hood.release(4);
  clock.advance(1000);
  hood.serve(4, 'b');
  clock.advance(100);
  expect(one.value).toBe('b x 4');
});

test('a call that is not idempotent is not retried if its outcome is unknown', () => {
  const { clock, first, hood } = three(undefined, false);
  const one = new Ending<string>();
  hood.neighbours.get('c')!.mute = true;
  first.ofShard(4, 'x', one.done);
  clock.advance(10);
  hood.neighbours.get('c')!.live = false;
  hood.serve(4, 'b');
  clock.advance(1000);
  expect(one.error?.code).toBe('unavailable');
  expect(hood.neighbours.get('b')!.heard).toEqual([]);
});

test('a live broker that does not respond makes the call unavailable', () => {
  const { clock, first, hood } = three();
  hood.neighbours.get('b')!.mute = true;
  const all = new Ending<readonly string[]>();
  first.ofAll('x', all.done);
  clock.run(() => all.times > 0);
  expect(all.error?.code).toBe('unavailable');
});

test('an error of the handler becomes the error of the call', () => {
  const { clock, first } = three(() => () => {
    throw new HubError('invalid', 'no such thing', { field: 'thing' });
  });
  for (const shard of [0, 5]) {
    const one = new Ending<string>();
    first.ofShard(shard, 'x', one.done);
    clock.run(() => one.times > 0);
    expect(one.error).toMatchObject({ code: 'invalid', field: 'thing' });
  }
});

test.each([
  ['is retried if it is idempotent', true],
  ['fails if it is not idempotent', false],
])('a call whose shard is taken over before the response %s', (_what, repeatable) => {
  const held: Done<string>[] = [];
  const { clock, questions, hood } = three(
    (id) => (request, some, done) => {
      if (id === 'c') held.push(done);
      else done(undefined, `${id} ${request} ${some.join()}`);
    },
    repeatable,
  );
  for (const question of questions) {
    hood.serve(4, 'c');
    const one = new Ending<string>();
    question.ofShard(4, 'x', one.done);
    clock.advance(100);
    expect(one.times).toBe(0);
    hood.serve(4, 'b');
    clock.advance(200);
    if (repeatable) expect(one.value).toBe('b x 4');
    else expect(one.error?.code).toBe('unavailable');
    for (const late of held.splice(0)) late(undefined, 'late');
    clock.run();
    expect(one.times).toBe(1);
  }
});

test('a call to all brokers has a response or an error for each live broker', () => {
  const clock = new VirtualClock();
  const hood = new Neighbourhood(clock);
  const questions = ['a', 'b', 'c', 'd'].map((id) => {
    const peers = hood.add(id);
    const shards = { count: SHARDS, owner: () => undefined };
    const router = new Router({ cluster: peers.cluster, peers, clock, shards });
    return router.toBrokers(WHO, (request, done) => done(undefined, `${id} ${request}`));
  });
  hood.neighbours.get('c')!.mute = true;
  let answers: readonly unknown[] | undefined;
  questions[0]!.ofEach('x', 500, (all) => {
    answers = all.map(({ broker, response, error }) => [broker, response ?? error?.code]);
  });
  // This broker dies during the call, and is omitted.
  hood.neighbours.get('d')!.live = false;
  clock.run(() => answers !== undefined);
  expect(answers).toEqual([
    ['a', 'a x'],
    ['b', 'b x'],
    ['c', 'unavailable'],
  ]);
});
