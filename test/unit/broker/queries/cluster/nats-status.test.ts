import { expect, test } from '@jest/globals';
import type { Broker } from '../../../../../src/broker/broker.ts';
import { NatsStatus } from '../../../../../src/broker/queries/cluster/nats-status.ts';
import type { BrokerResponse } from '../../../../../src/broker/rpc/broker-rpc.ts';
import type { Replication } from '../../../../../src/log/log.ts';
import { HubError } from '../../../../../src/std/errors.ts';
import type { NatsConnectionState } from '../../../../../src/wire/documents/nats-connection.ts';
import { VirtualClock } from '../../../../support/clock.ts';

type Response = BrokerResponse<NatsConnectionState>;

const CONNECTED = { connected: true, reconnects: 2 };

function responded(broker: string): Response {
  return { broker, response: CONNECTED, error: undefined };
}

function failed(broker: string, code: 'unavailable' | 'unimplemented'): Response {
  return { broker, response: undefined, error: new HubError(code, 'no') };
}

/** The broker `a`, which gets the next of `rounds` each time that it asks all brokers. */
function statusOf(rounds: Response[][], streams: Replication[] = []) {
  const clock = new VirtualClock();
  const callEach = (_request: unknown, _timeoutMs: number, done: (responses: Response[]) => void): void =>
    done(rounds.shift()!);
  const broker = {
    id: 'a',
    router: { defineBrokerRpc: () => ({ callEach }) },
    shards: { count: streams.length },
    log: { copies: 3, replication: (shard: number) => streams[shard] },
  } as unknown as Broker;
  const status = new NatsStatus({ broker, clock, natsConnection: () => Promise.resolve(CONNECTED) });
  return { clock, report: () => status.describe() };
}

test('a stream without a leader is not also counted as lagging', async () => {
  const streams = [
    { available: true, behind: 0, lag: 0 },
    { available: true, behind: 1, lag: 7 },
    { available: true, behind: 2, lag: 7 },
    { available: false, behind: 2, lag: 0 },
  ];
  const { report } = statusOf([[responded('a')]], streams);
  expect((await report()).streams).toEqual({
    total: 4,
    withoutLeader: 1,
    withLaggingReplicas: 2,
    replicas: 3,
  });
});

test('callers share a report for a second, and a broker that then falls silent keeps its number of reconnects', async () => {
  const { clock, report } = statusOf([
    [responded('a'), responded('b')],
    [responded('a'), failed('b', 'unavailable')],
  ]);
  const [first, second] = await Promise.all([report(), report()]);
  expect(second).toBe(first);
  clock.advance(1000);
  expect((await report()).connections[1]).toEqual({
    broker: 'b',
    connected: false,
    responding: false,
    reconnects: 2,
  });
});
