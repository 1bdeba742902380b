import { describe, expect, test } from '@jest/globals';
import { MAX_ACK_DELAY_MS, PROMPT_ACKS } from '../../../../src/api/sessions/ack-timer.ts';
import { DEFERRED_MS } from '../../../../src/broker/owner/log/log-writer.ts';
import type { SimClient } from '../../../support/sim/fakes/sim-brokers.ts';
import { SimBrokers } from '../../../support/sim/fakes/sim-brokers.ts';

const ATTACH = [{ attachment: 1, mailbox: 'clerk', window: 20 }];
/** Enough for a settlement and its ack, but much less than an ack may wait. */
const ROUND_TRIP_MS = 15;
const COMPLETED = { case: 'completed', value: {} } as const;
const FAILED = { case: 'failed', value: { error: 'no', retryable: true } } as const;

const ackedBatches = ({ settleAcks }: SimClient) => settleAcks.map(({ batch }) => Number(batch));

describe.each(['the owner', 'another broker'])('a worker at %s', (where) => {
  /** The worker holds 20 tasks, and has completed the first in batch 0. */
  function setUp(flags: object = { settleAcksMayWaitBriefly: true }, isBusy = true) {
    const world = new SimBrokers(4);
    world.start('a', 'b');
    const owner = world.ownerOf('clerk');
    const gateway = where === 'the owner' ? owner : world.otherThan(owner);
    const worker = gateway.connect({ hello: { incarnation: 1, ...flags }, attach: ATTACH });
    const send = (frame: Parameters<SimClient['send']>[0], client = worker) => {
      client.send(frame);
      world.clock.advance(ROUND_TRIP_MS);
    };
    const tasks = Array.from({ length: 20 }, () => ({ to: 'clerk', maxAttempts: 1 }));
    send({ publish: [{ batch: 1n, tasks }] }, owner.connect({ hello: { incarnation: 1 } }));
    world.until(() => worker.deliveries.length === 20);
    const settlement = (index: number, verdict: typeof COMPLETED | typeof FAILED = COMPLETED) => ({
      settle: [{ batch: BigInt(index), settlements: [{ lease: worker.deliveries[index].lease, verdict }] }],
    });
    const hello = { incarnation: 1, settleAcksMayWaitBriefly: true };
    const others = Array.from({ length: PROMPT_ACKS }, () => gateway.connect({ hello }));
    world.clock.advance(1);
    const beBusy = () => {
      for (const other of others) other.send({ settle: [{ batch: 1n, settlements: [] }] });
    };
    if (isBusy) beBusy();
    send(settlement(0));
    const session = gateway.broker.sessions.getLocal(worker.welcome!.sessionId)!;
    return { world, gateway, worker, session, send, settlement, beBusy };
  }

  test('gets an ack at once, unless its hello allows a delay', () => {
    expect(ackedBatches(setUp({}).worker)).toEqual([0]);
  });

  test('gets an ack at once from a broker that has few settlements', () => {
    expect(ackedBatches(setUp(undefined, false).worker)).toEqual([0]);
  });

  test('gets a held ack with the next frame', () => {
    const { worker, send } = setUp();
    expect(ackedBatches(worker)).toEqual([]);
    send({ heartbeat: {} });
    expect(worker.received.at(-1)).toMatchObject({ heartbeat: { inFlight: 19 }, settleAck: [{ batch: 0n }] });
  });

  test('gets an ack with a frame that waits to be sent', () => {
    const { worker, send } = setUp();
    send({ heartbeat: {} });
    worker.send({ heartbeat: {} });
    send({ settle: [{ batch: 1n, settlements: [] }] });
    expect(ackedBatches(worker)).toEqual([0, 1]);
  });

  test('gets held acks without another frame', () => {
    const { world, worker, send, settlement, beBusy } = setUp({ settleAcksMayWaitBriefly: true });
    send(settlement(1));
    expect(ackedBatches(worker)).toEqual([]);
    world.clock.advance(MAX_ACK_DELAY_MS - ROUND_TRIP_MS);
    expect(worker.received.at(-1)).toMatchObject({ settleAck: [{ batch: 0n }, { batch: 1n }] });

    beBusy();
    send(settlement(2));
    expect(ackedBatches(worker)).toEqual([0, 1]);
    world.clock.advance(MAX_ACK_DELAY_MS);
    expect(ackedBatches(worker)).toEqual([0, 1, 2]);
  });

  test('gets no further frame for an ack that has left with another one', () => {
    const { world, worker, send } = setUp();
    send({ heartbeat: {} });
    const frames = worker.received.length;
    world.clock.advance(MAX_ACK_DELAY_MS);
    expect(worker.received).toHaveLength(frames);
  });

  test('shares the timer for held acks with other sessions', () => {
    const { world, gateway, worker, send } = setUp();
    const other = gateway.connect({ hello: { incarnation: 1, settleAcksMayWaitBriefly: true } });
    world.clock.advance(1);
    send({ settle: [{ batch: 7n, settlements: [] }] }, other);
    expect(ackedBatches(other)).toEqual([]);
    world.clock.advance(MAX_ACK_DELAY_MS - ROUND_TRIP_MS);
    expect([worker, other].map(ackedBatches)).toEqual([[0], [7]]);
  });

  test('gets a refusal at once', () => {
    const { worker, send } = setUp();
    send({ settle: [{ batch: 1n, settlements: [{ lease: new Uint8Array(24) }] }] });
    expect(worker.settleAcks).toMatchObject([{ batch: 0n }, { batch: 1n, refused: [{ index: 0 }] }]);
  });

  test('learns at once that a failure has used the last attempt', () => {
    const { worker, send, settlement } = setUp();
    send(settlement(1, FAILED));
    expect(worker.settleAcks).toMatchObject([{ batch: 0n }, { batch: 1n, exhausted: [0] }]);
  });

  test.each(['flush_acks', 'a GoAway'])('gets all acks at once after %s', (cause) => {
    const { world, worker, session, send, settlement } = setUp();
    if (cause === 'flush_acks') worker.send({ flushAcks: true });
    else session.goAway('draining', 10_000, true, '');
    world.clock.advance(ROUND_TRIP_MS);
    expect(ackedBatches(worker)).toEqual([0]);
    send(settlement(1));
    expect(ackedBatches(worker)).toEqual([0, 1]);
  });

  test('gets the held acks before the broker closes the connection', () => {
    const { worker, send } = setUp();
    send({ goodbye: true });
    expect([ackedBatches(worker), worker.ended]).toEqual([[0], true]);
  });

  test('loses the held acks with its connection, and its repeated settlement changes nothing', () => {
    const { gateway, worker, send, settlement } = setUp();
    worker.disconnect();
    const inFlight = worker.deliveries.map(({ lease }) => lease);
    const hello = {
      incarnation: 2,
      sessionId: worker.welcome!.sessionId,
      inFlight,
      settleAcksMayWaitBriefly: true,
    };
    const resumed = gateway.connect({ hello, attach: ATTACH });
    send({ heartbeat: {} }, resumed);
    expect(ackedBatches(resumed)).toEqual([]);
    send(settlement(0), resumed);
    send({ heartbeat: {} }, resumed);
    expect(ackedBatches(resumed)).toEqual([0]);
    expect(resumed.settleAcks[0].refused.filter(({ retryAfterMs }) => retryAfterMs > 0)).toEqual([]);
    expect([resumed.lastHeartbeat?.inFlight, resumed.deliveries]).toEqual([19, []]);
  });
});

describe.each(['the owner', 'another broker'])('a requester at %s', (where) => {
  /** The requester has just settled a result. */
  function setUp(settleAcksMayWaitBriefly = true) {
    const world = new SimBrokers(4);
    world.start('a', 'b');
    const owner = world.ownerOf('clerk');
    const gateway = where === 'the owner' ? owner : world.otherThan(owner);
    const worker = owner.connect({ hello: { incarnation: 1 }, attach: ATTACH });
    const requester = gateway.connect({
      hello: { incarnation: 1, settleAcksMayWaitBriefly },
      attach: [{ attachment: 1, mailbox: 'reply:ann', agent: 'ann', window: 10 }],
    });
    const settleLast = (client: SimClient, count: number) => {
      world.until(() => client.deliveries.length === count);
      const settlements = [{ lease: client.deliveries[count - 1].lease, verdict: COMPLETED }];
      client.send({ settle: [{ batch: BigInt(count), settlements }] });
      world.clock.advance(ROUND_TRIP_MS);
    };
    world.clock.advance(ROUND_TRIP_MS);
    requester.send({ publish: [{ batch: 1n, tasks: [{ to: 'clerk', requester: 'ann' }] }] });
    // The result is a direct one only if the owner has the requester's binding by then.
    world.clock.advance(ROUND_TRIP_MS);
    settleLast(worker, 1);
    settleLast(requester, 1);
    const session = gateway.broker.sessions.getLocal(requester.welcome!.sessionId)!;
    return { world, worker, requester, session, settleLast };
  }

  test('gets the ack at once, unless its hello allows a delay', () => {
    expect(ackedBatches(setUp(false).requester)).toEqual([1]);
  });

  test.each<[string, (parts: ReturnType<typeof setUp>) => void]>([
    ['after 500 ms', ({ world }) => world.clock.advance(DEFERRED_MS - ROUND_TRIP_MS)],
    ['when it asks for it', ({ requester }) => requester.send({ flushAcks: true })],
    ['when it is asked to leave', ({ session }) => session.goAway('balancing', 1000, false, '')],
    [
      'with the next commit of the shard',
      ({ worker, settleLast }) => {
        worker.send({ publish: [{ batch: 1n, tasks: [{ to: 'clerk' }] }] });
        settleLast(worker, 2);
      },
    ],
  ])('gets a delayed ack %s', (_title, act) => {
    const parts = setUp();
    expect(ackedBatches(parts.requester)).toEqual([]);
    act(parts);
    parts.world.clock.advance(ROUND_TRIP_MS);
    expect(ackedBatches(parts.requester)).toEqual([1]);
  });
});
