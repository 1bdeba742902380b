import { describe, expect, test } from '@jest/globals';
import type { Bus, BusSubscription } from '../../../src/cluster/bus.ts';
import { BusPeers } from '../../../src/cluster/bus-peers.ts';
import { HubError } from '../../../src/std/errors.ts';
import { silent } from '../../../src/std/logger.ts';
import { VirtualClock } from '../../support/clock.ts';
import fc from '../../support/fast-check.ts';
import { SeededRandom } from '../../support/random.ts';

const MIB = 1024 * 1024;

/** The outcome of a call: the error, or the response. */
type RpcOutcome = HubError | string;

/** A bus with a latency of 1 ms that delivers each message `times` times. */
class Network implements Bus {
  readonly clock = new VirtualClock();
  connected = true;
  times = 1;
  longest = 0;
  published = 0;
  private readonly listeners = new Map<string, (message: Buffer) => void>();

  peers(self: string, seed: number): BusPeers {
    return new BusPeers({
      self,
      bus: this,
      clock: this.clock,
      random: new SeededRandom(seed),
      logger: silent,
    });
  }

  subscribe(subject: string, onMessage: (message: Buffer) => void): BusSubscription {
    this.listeners.set(subject, onMessage);
    return {
      stop: () => {
        if (this.listeners.get(subject) === onMessage) this.listeners.delete(subject);
      },
    };
  }

  watch(): void {}

  publish(subject: string, bytes: Uint8Array): void {
    const message = Buffer.from(bytes);
    this.published++;
    this.longest = Math.max(this.longest, message.length);
    for (let left = this.times; left > 0; left--)
      this.clock.after(1, () => this.listeners.get(subject)?.(Buffer.from(message)));
  }
}

function pair(): {
  network: Network;
  near: BusPeers;
  far: BusPeers;
  call: (q: string, body?: string) => RpcOutcome[];
} {
  const network = new Network();
  const near = network.peers('near', 1);
  const far = network.peers('far', 2);
  far.handle('echo', (request, answer) => answer(undefined, request));
  const call = (method: string, body = ''): RpcOutcome[] => {
    const answers: RpcOutcome[] = [];
    near.call('far', method, Buffer.from(body), 1_000, (error, response) =>
      answers.push(error ?? response.toString()),
    );
    return answers;
  };
  return { network, near, far, call };
}

const error = (code: string): unknown => expect.objectContaining({ name: 'HubError', code });

describe('RPC between brokers', () => {
  test('a call returns the response of the other broker', () => {
    const { network, call } = pair();
    fc.assert(
      fc.property(fc.array(fc.string({ unit: 'binary', maxLength: 60 }), { maxLength: 10 }), (bodies) => {
        const answers = bodies.map((body) => call('echo', body));
        network.clock.advance(2);
        expect(answers).toEqual(bodies.map((body) => [body]));
      }),
    );
    expect(network.clock.pending).toBe(0);
  });

  test('responses may come later, and in any order', () => {
    const { network, far, call } = pair();
    far.handle('wait', (request, answer) => {
      network.clock.after(Number(request.toString()), () => answer(undefined, request));
    });
    const slow = call('wait', '500');
    const fast = call('wait', '5');
    network.clock.advance(10);
    expect([slow, fast]).toEqual([[], ['5']]);
    network.clock.advance(500);
    expect(slow).toEqual(['500']);
  });

  test('a call completes once even if the network duplicates messages', () => {
    const { network, far, call } = pair();
    network.times = 3;
    far.handle('chatter', (_request, answer) => {
      answer(undefined, Buffer.from('first'));
      answer(undefined, Buffer.from('second'));
    });
    const answers = call('chatter');
    network.clock.advance(2_000);
    expect(answers).toEqual(['first']);
    expect(network.published).toBe(1 + network.times);
  });

  test.each([
    { bytes: 10, messages: 2 },
    { bytes: 30_000, messages: 10 },
  ])('ten calls of $bytes bytes in one tick take $messages messages', (expected) => {
    const { network, call } = pair();
    const bodies = Array.from({ length: 10 }, (_, digit) => `${digit}`.repeat(expected.bytes));
    const answers = bodies.map((body) => call('echo', body));
    network.clock.advance(2);
    expect(answers.flat()).toEqual(bodies);
    expect(network.published).toBe(expected.messages);
  });

  test('a call fails with the error of the other broker', () => {
    const { network, far, call } = pair();
    const details = { field: 'task.id', limit: 'limits.mailboxDepth', retryAfterMs: 1500 };
    far.handle('refuse', (_request, answer) =>
      answer(new HubError('exhausted', 'full', details), Buffer.alloc(0)),
    );
    far.handle('throw', () => {
      throw new HubError('not_found', 'there is no such task');
    });
    far.handle('break', () => {
      throw new Error('oops');
    });
    const answers = ['refuse', 'throw', 'break', 'unheard-of'].map((method) => call(method));
    network.clock.advance(2);
    expect(answers).toEqual([
      [expect.objectContaining({ code: 'exhausted', message: 'full', ...details })],
      [expect.objectContaining({ code: 'not_found', message: 'there is no such task', field: undefined })],
      [expect.objectContaining({ code: 'internal', message: 'oops' })],
      [error('unimplemented')],
    ]);
  });

  test('a call that times out fails as unavailable, and its late response is ignored', () => {
    const { network, far, call } = pair();
    far.handle('wait', (request, answer) => {
      network.clock.after(1_500, () => answer(undefined, request));
    });
    const late = call('wait');
    network.clock.advance(999);
    expect(late).toEqual([]);
    network.clock.advance(5_000);
    expect(late).toEqual([error('unavailable')]);
    network.times = 0;
    const lost = call('echo');
    network.clock.advance(1_000);
    expect(lost).toEqual([error('unavailable')]);
  });

  test('a call without a connection fails as unavailable, asynchronously', () => {
    const { network, call } = pair();
    network.connected = false;
    const answers = call('echo');
    expect(answers).toEqual([]);
    network.clock.advance(0);
    expect(answers).toEqual([error('unavailable')]);
  });

  test('a response to an earlier run of the same broker id is ignored', () => {
    const { network, call } = pair();
    const former = call('echo', 'former');
    // This replaces the subscriptions of the earlier run.
    const again = network.peers('near', 3);
    const answers: RpcOutcome[] = [];
    again.call('far', 'nobody', Buffer.alloc(0), 1_000, (problem, response) =>
      answers.push(problem ?? response.toString()),
    );
    network.clock.advance(2);
    expect(former).toEqual([]);
    expect(answers).toEqual([error('unimplemented')]);
  });

  test('requests and responses may have nearly 8 MiB, and larger ones are refused', () => {
    const { network, far, call } = pair();
    far.handle('bytes', (request, answer) => answer(undefined, Buffer.alloc(Number(request.toString()))));
    const answers = [
      call('bytes', `${7.9 * MIB}`),
      call('bytes', `${8 * MIB}`),
      call('echo', 'x'.repeat(8 * MIB)),
    ];
    network.clock.advance(2);
    expect((answers[0]![0] as string).length).toBe(Math.floor(7.9 * MIB));
    expect(answers[1]).toEqual([error('precondition')]);
    expect(answers[2]).toEqual([error('precondition')]);
    expect(network.longest).toBeLessThan(8 * MIB);
  });
});

describe('BusPeers', () => {
  test('malformed messages are ignored', () => {
    const { network, call } = pair();
    const answers = call('echo', 'still here');
    fc.assert(
      fc.property(
        fc.uint8Array({ maxLength: 60 }),
        fc.constantFrom('ask.far', 'answer.near'),
        (bytes, subject) => {
          network.publish(subject, bytes);
        },
      ),
    );
    network.clock.advance(5);
    expect(answers).toEqual(['still here']);
  });
});

test('stopping fails the pending calls at once, and leaves no timer', () => {
  const { network, near, far, call } = pair();
  far.handle('silent', () => {});
  const answers = call('silent');
  network.clock.advance(10);
  near.stop();
  expect(answers).toMatchObject([{ code: 'unavailable' }]);
  expect(network.clock.nextTimer).toBe(Infinity);
});
