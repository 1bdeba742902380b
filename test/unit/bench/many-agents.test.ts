import { expect, test } from '@jest/globals';
import type { Figures } from '../../bench/many-agents/agents.ts';
import { doubtsOf, tablesOf } from '../../bench/many-agents/page.ts';

test('ratios compare the runs of the same round, and only the loads that both rows have', () => {
  const runs = {
    AgentHub: [
      { saturation: figures(3000, 300), steady: figures(500, 900) },
      { saturation: figures(1000, 800), steady: figures(500, 900) },
    ],
    'RabbitMQ, classic queues': [{ saturation: figures(1500, 1) }, { saturation: figures(250, 1) }],
    'bare grpc-js': [{ saturation: figures(9000, 100) }, { saturation: figures(9000, 160) }],
  };
  expect(tablesOf({ agents: 1000, runs, curve: [] }).at(-1)!.rows).toEqual([
    ['CPU per request at saturation', 'bare grpc-js', '3 (3 – 5)'],
    ['requests/s at saturation', 'RabbitMQ, classic queues', '2 (2 – 4)'],
  ]);
});

test('the p99 is compared with the peers that flush requests and answers', () => {
  const steady = (p99Ms: number) => [{ steady: { ...figures(500, 1), p99Ms } }];
  const runs = {
    AgentHub: steady(20),
    'Redis Streams': steady(5),
    'JetStream, unflushed': steady(1),
    'RabbitMQ, quorum queues, stored answers': steady(40),
    'RabbitMQ, quorum queues, direct reply-to': steady(1),
  };
  expect(tablesOf({ agents: 1000, runs, curve: [] }).at(-1)!.rows).toEqual([
    ['p99 at 500 requests a second', 'Redis Streams', '4'],
    ['p99 at 500 requests a second', 'RabbitMQ, quorum queues, stored answers', '0.5'],
  ]);
});

test('rows with three replicas are compared only with each other', () => {
  const saturated = (perSecond: number, cpuUs: number) => [{ saturation: figures(perSecond, cpuUs) }];
  const runs = {
    AgentHub: saturated(6000, 200),
    JetStream: saturated(12_000, 100),
    'AgentHub, three replicas': saturated(3000, 400),
    'RabbitMQ, three replicas': saturated(1000, 1600),
  };
  const [single, replicated] = tablesOf({ agents: 1000, runs, curve: [] }).slice(-2);
  expect(single!.rows).toEqual([['requests/s at saturation', 'JetStream', '0.5']]);
  expect(replicated!.rows).toEqual([
    ['requests/s at saturation', 'RabbitMQ, three replicas', '3'],
    ['CPU per request at saturation', 'RabbitMQ, three replicas', '0.25'],
  ]);
});

test('the report names rows that share a full machine with their agents', () => {
  const runs = {
    full: [{ saturation: { ...figures(1000, 1), idle: 0.02 } }],
    spare: [{ saturation: { ...figures(1000, 1), idle: 0.2 } }],
  };
  expect(doubtsOf({ agents: 1000, runs, curve: [] })).toEqual([
    { name: expect.stringContaining("agents' CPU"), value: 'full' },
  ]);
});

test('the report names rows that fall behind the open loop, or that the requests in flight limit', () => {
  const runs = {
    behind: [{ steady: figures(400, 1), slow: figures(1000, 1) }],
    limited: [{ steady: figures(495, 1), slow: figures(5900, 1) }],
  };
  expect(doubtsOf({ agents: 1000, runs, curve: [] })).toEqual([
    { name: expect.stringContaining('did not keep up'), value: 'behind' },
    { name: expect.stringContaining('requests in flight'), value: 'limited' },
  ]);
});

function figures(perSecond: number, cpuUs: number): Figures {
  return { perSecond, cpuUs, cores: 1, rssMib: 1, agentsCores: 1, idle: 0, p50Ms: 1, p99Ms: 1 };
}
