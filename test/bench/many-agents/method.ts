import { short } from '../figures.ts';
import { grid } from '../report.ts';
import { HEADLINE_MS } from '../rounds.ts';
import { CONCURRENCY, SIZE } from './agents.ts';
import { REPLICATED_CONSUMERS, STREAMS } from './contenders.ts';
import { LIGHT_RATE, loadsOf, MEASURE_MS, SLOW, STEADY_RATE } from './loads.ts';

const UNFLUSHED = 'About the last second may be lost.';
const NEW_CONSUMERS = 'Both are kept. The agents must create their consumers again.';
const ANSWER_LOST = 'The request is kept. An answer in transit is lost.';

/** What each contender promises, as configured here. */
const PROMISES = grid(
  ['', 'the server process crashes', 'the power fails'],
  [
    ['AgentHub', 'Both are kept.', 'Both are kept.'],
    ['Redis Streams', 'Both are kept.', 'Both are kept.'],
    ['JetStream', NEW_CONSUMERS, NEW_CONSUMERS],
    ['JetStream, unflushed', NEW_CONSUMERS, UNFLUSHED],
    ['RabbitMQ, stored answers', 'Both are kept.', 'Both are kept.'],
    ['RabbitMQ, direct reply-to', ANSWER_LOST, ANSWER_LOST],
    ['bare grpc-js', 'Both are lost.', 'Both are lost.'],
  ],
);

const FORGETFUL = 'All consumers forget their acknowledgements.';

/** What each contender on three servers loses. */
const REPLICATED_PROMISES = grid(
  ['', 'one of the three server processes crashes', 'the power of all servers fails'],
  [
    ['AgentHub, three replicas', 'Nothing is lost.', 'Nothing is lost.'],
    ['JetStream, three replicas', 'Nothing is lost.', `No message is lost. ${FORGETFUL}`],
    [
      'JetStream, three replicas, unreplicated consumers',
      'No message is lost. The consumers on that server deliver nothing while the server is down, and forget their acknowledgements.',
      `No message is lost. ${FORGETFUL}`,
    ],
    ['JetStream, three replicas, unflushed', 'Nothing is lost.', `${UNFLUSHED} ${FORGETFUL}`],
    ['RabbitMQ, three replicas', 'Nothing is lost.', 'Nothing is lost.'],
  ],
);

/** The method and its limits, in Markdown. */
export function methodOf(agents: number): string {
  const warmUps = Object.values(loadsOf(agents, MEASURE_MS)).map(
    ({ rampMs, warmMs }) => (rampMs + warmMs) / 1000,
  );
  const times = Object.values(loadsOf(agents, MEASURE_MS)).map(({ measureMs }) => measureMs / 1000);
  const slowInFlight = short(agents * SLOW.inFlightPerAgent);
  return `
One Go process runs ${short(agents)} named agents, each on its own connection. An agent sends requests of ${SIZE} bytes to random other agents,
and answers up to ${CONCURRENCY} requests at a time, with as many bytes. Each answer must belong to its request, and come from the right agent.
A failed request, a wrong answer or a missing answer fails the run. A garbage collection of this process delays all agents at once.
So with every system, the process collects before each load, and runs with \`GOGC=800\` and a memory limit of 2 GiB.

- **Saturation**: each agent has one request in flight. So the latency is mostly the wait behind the other agents.
- **${LIGHT_RATE} and ${STEADY_RATE} requests a second** are sent at random times, whether the server keeps up or not. A latency counts from when the request was due.
  With three replicas, the higher rate nearly fills two cores, so only the lower one shows the latency of servers that have room.
- **Handlers that take a second**: ${slowInFlight} requests are in flight, so no system can exceed ${slowInFlight} a second. Below that rate, the server
  is saturated while it holds thousands of open requests. The latency includes the handler's second.

The loads of a row run in this order, with the same servers and connections. A full run warms them up for ${warmUps.join(', ')} s, and measures them for
${times.join(', ')} s. Saturation is measured for ${HEADLINE_MS / 1000} s instead in the rows that also have slow handlers. Slow effects, such as a full history, don't appear.
The agents need a part of the machine, so a server that can use several cores would gain more from a larger machine. There is no TLS.

- **AgentHub** is one broker with its default settings, which keeps its log and a [history](../guides/history.md) in files. The agents use \`Request\` and
  \`Work\` of the Go SDK. With _three replicas_, the broker is a cluster of one on three NATS servers, whose CPU time and memory are
  included. The history's indexer does not run.
- **Redis Streams** (\`redigo\`) runs with \`appendfsync always\`. Each agent has one stream with a consumer group, for its requests and its answers.
  The agent has two connections, because a read blocks one. Both are pipelines: an answer is sent together with the \`XACK\` and \`XDEL\` of its request,
  and those of an answer with the next read. Redis runs its commands on one thread, so the server is the limit when it uses almost one core.
- **JetStream** (\`nats.go\`) is one server with \`sync_interval: always\`. The _unflushed_ rows have \`1s\`, and acknowledge a message before the flush. ${STREAMS.agentsEach} agents share a work-queue stream
  in files. Each agent has a push consumer for its requests and its answers, and publishes and acknowledges asynchronously. An answer is stored before
  its request is acknowledged. The consumers are in memory, because an acknowledgement removes its message from the stream. Consumers in files were several
  times slower, also with limits retention. Pull consumers, a stream for each agent and one stream for all agents were slower too.
- **RabbitMQ** (\`amqp091-go\`): each agent has one channel and one durable queue. Requests are persistent, with asynchronous confirms.
  A request ends when its confirm and its answer have arrived. A _stored answer_ goes to the requester's queue, and its confirm precedes the
  acknowledgement of the request. _Direct reply-to_ does not store the answer. Quorum queues were faster than classic queues
  with either version of their storage. Newer versions of RabbitMQ than Debian's were not measured.
- **Bare grpc-js** is the limit of AgentHub's transport. The relay forwards each request and each answer to the stream of its receiver, and
  returns a heartbeat of each agent every 3 s. It checks, acknowledges and stores nothing.

AgentHub treats a request and its answer as one task, with [retries](../guides/retries.md), an [idempotency key](../guides/idempotency.md),
[durable steps](../guides/steps.md) and a history. The peers carry two unrelated messages, which the agents match. They have no steps, and on one server they keep nothing
after an acknowledgement. In addition:

- **Redis Streams** does not deliver the request of a failed agent again until a client asks for it, and this version does not recognize a request that is sent twice.
- **JetStream** waits for a timeout before it delivers the request of a disconnected agent again, and here a crash of the server resets its count of attempts.
- **RabbitMQ** does not recognize a request that is sent twice to a queue, unless a plugin is added.

With these settings, the systems promise different things for an acknowledged request and its answer:

${PROMISES}

**With three replicas**, the CPU time and memory of all three servers are included. After the loads, the benchmark asks each peer for the
replicas of every stream, consumer and queue. A wrong number of replicas fails the run.

- **JetStream** has the same NATS servers and settings as AgentHub, including \`sync_interval: always\`. ${REPLICATED_CONSUMERS.agentsEach} agents share a stream in files.
  The streams have limits retention, so they keep acknowledged messages. The consumers are in memory, with three replicas or, if _unreplicated_, with one.
  The agents connect to one server, which is made the leader of all streams and all replicated consumers. Balancing the agents and the leaders over the servers saved no CPU time,
  but would use the cores of three machines better. Consumers in files, 10 or 1,000 agents for each stream, and work-queue streams took more CPU time for each request.
  These alternatives were compared without flushes. A work-queue stream also refuses unreplicated consumers.
- **RabbitMQ** has quorum queues with three members, and stored answers. The agents are spread over the nodes, and an agent's node leads the agent's queue.
  A confirm means that a majority of the members has the message on disk.

This table shows what happens to the requests and answers whose storage the servers have confirmed.
The table follows from the configurations, because this benchmark makes no server fail:

${REPLICATED_PROMISES}

Without flushes, [a power failure of one server](../reference/guarantees.md#power-failures-with-nats) can also lose the last second, if a follower is behind.
A consumer that has forgotten its acknowledgements delivers all of its messages in the stream again, so answered requests run again. An unreplicated consumer in files
keeps its acknowledgements across a restart, but also delivers nothing while its server is down. In every row, a failed leader causes a pause until another is elected,
and a request that an agent has not yet acknowledged may be delivered twice. [Failover](failover.md) has AgentHub's pause.

**The broker on NATS** is configured as in a cluster, with 16 shards and one flushing NATS server, whose usage is not included. Each point is measured once, for
${MEASURE_MS / 1000} s. The order is: no agents, idle agents, the rates from the highest to the lowest, and saturation. So the code is already compiled
at the low rates, and their memory includes what the highest rate has left. The largest fleet has a new broker. An idle agent has
sent and answered one request.

\`node test/bench/many-agents/main.ts --help\` measures single rows, and other configurations of JetStream and RabbitMQ.`.trim();
}
