import { grid } from '../report.ts';
import { HEADLINE_MS } from '../rounds.ts';
import { IN_FLIGHT, LOADS } from './run.ts';
import { ANSWER_KB } from './templates.ts';

const DURATIONS = Object.values(LOADS).map(({ warmUpSeconds, seconds }) => `${warmUpSeconds} + ${seconds} s`);
const REDIS_POWER = 'About the last second of both is lost.';
const RABBITMQ_WORKER = 'The request is redelivered when the connection closes.';

/** What each contender promises, as configured here. */
const PROMISES = grid(
  ['', 'the server process crashes', 'the power fails', 'the worker crashes'],
  [
    [
      'AgentHub',
      'Both are kept.',
      'Both are kept.',
      'The request is redelivered after 10 s (`session.graceMs`), and has one answer.',
    ],
    [
      'RabbitMQ, classic queue',
      'The request is kept. An answer in transit is lost.',
      'Both may be lost, because a confirm does not promise a flush.',
      RABBITMQ_WORKER,
    ],
    [
      'RabbitMQ, quorum queue',
      'The request is kept. An answer in transit is lost.',
      'The request is kept. An answer in transit is lost.',
      RABBITMQ_WORKER,
    ],
    [
      'taskiq',
      'Both are kept.',
      REDIS_POWER,
      'The requests that the worker holds are lost. The stream broker would redeliver them.',
    ],
    [
      'Celery',
      'Both are kept.',
      REDIS_POWER,
      'The request is redelivered after one hour. It is lost if the worker has popped it but not yet recorded that.',
    ],
    [
      'BullMQ',
      'Both are kept. The answer is only in the event stream, which keeps about 10,000 events.',
      REDIS_POWER,
      'The request is redelivered after 30 s. A second crash fails it.',
    ],
  ],
);

/** The method and its limits, in Markdown. */
export const METHOD = `
A requester process sends a chat request as JSON, and waits for a JSON answer of ${ANSWER_KB} KB from a worker process. Both sides serialize
and parse with the standard library, and the requester checks that each answer belongs to its request. The worker does nothing else.
With AgentHub and RabbitMQ, each of the two processes has one connection.

- **8 KB, 100 KB**: round trips a second with prompts of that size, and ${IN_FLIGHT} requests in flight.
- **p50, p99**: the time of a round trip of 8 KB, one at a time.
- **CPU**: the time of the server, the requester and the worker together, per round trip of 8 KB.

Each row gets a new worker, and the rows of RabbitMQ share a server. The loads run in the order 8 KB, one at a time, 100 KB.
A full run warms them up and measures them for ${DURATIONS.join(', ')}. That is short: a p99 rests on a few requests, and slow effects
such as a full disk or history don't appear. So two loads of AgentHub and of the quorum queue are measured for ${HEADLINE_MS / 1000} s instead:
8 KB in Python, and one at a time in TypeScript. Where two ranges overlap, neither system is shown to be faster.

AgentHub has its default settings, and each peer has the fastest of the configurations that were tried. All asyncio programs run on
uvloop, and Python's Redis clients use hiredis.

- **AgentHub**: \`request\` and \`work\` with a concurrency of ${IN_FLIGHT}, on asyncio in Python. The broker keeps a [history](../guides/history.md),
  which may skip tasks while the broker is saturated. A single request waits for two flushes, because the answer is stored too.
- **RabbitMQ** (\`aio-pika\`, \`amqplib\`, \`amqp091-go\`): persistent requests with asynchronous confirms, a prefetch of ${IN_FLIGHT}, and
  \`TCP_NODELAY\`. Answers use direct reply-to, which does not store them. A round trip ends when the confirm and the answer have arrived. Classic
  queues use version 2 of their storage, which was faster than version 1. Newer versions of RabbitMQ than Debian's were not measured.
- **Redis**, for the other three, flushes its append-only file once a second, which was faster than before each acknowledgement.
- **taskiq**, which was about twice as fast as arq: the list broker, which had a lower latency than the stream broker and
  the same throughput; pools of 8 connections; no validation of parameters. It polls for results every 100 ms under load,
  which was faster than 20 or 50 ms, and without a pause for one request at a time.
- **Celery**: the \`solo\` pool, which was faster than \`prefork\` and \`threads\`; a prefetch of ${IN_FLIGHT}; \`acks_late\`; no gossip,
  heartbeats or rate limits. One thread sends requests and waits for the oldest.
- **BullMQ**: pending jobs are added in bulks of up to 10, the worker has a concurrency of ${IN_FLIGHT}, and completed jobs are removed.
  One \`QueueEvents\` listener receives all answers, which saves the Redis call of \`waitUntilFinished\`.

With these settings, the systems promise different things for an acknowledged request and its answer:

${PROMISES}`.trim();
