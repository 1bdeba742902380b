import type { Table } from '../report.ts';
import { ROUNDS } from './rounds.ts';
import type { Load } from './rows.ts';
import { durationsOf, IN_FLIGHT, LOADS } from './rows.ts';
import { MAX_STEAL, TRIES } from './steal.ts';
import { ANSWER_KB } from './templates.ts';

/** The method, in Markdown. */
export function methodOf(quick: boolean): string {
  const durations = (Object.keys(LOADS) as Load[]).map((load) => {
    const { warmUpSeconds, seconds } = durationsOf(load, quick);
    return `${load} ${warmUpSeconds} + ${seconds} s`;
  });
  return `
A requester process sends a chat request as JSON, and waits for a JSON answer of ${ANSWER_KB} KB from a worker process. Both sides serialize
and parse with the standard library, and the requester checks that each answer belongs to its request. The worker does nothing else.

A full run has ${ROUNDS} rounds, each of which measures every row once. Each load shows the figures of its round with the median
throughput, and the last table has the ranges. Each row gets a new worker and a new server; only the two RabbitMQ rows of a language share a server. Servers and
clients share the cores and the disk of one machine. Each load starts when the server is idle, and has a warm-up and a measured
time: ${durations.join(', ')}.

If the hypervisor withholds more than ${MAX_STEAL * 100} % of the CPU time during a load, a full run tries the load up to ${TRIES} times. It keeps the
try with the least CPU steal, whatever its result. Loads that stay above the limit are listed below.

- **1 KB, 8 KB, 100 KB**: round trips a second with prompts of that size, and ${IN_FLIGHT} requests in flight.
- **p50, p99**: milliseconds for a round trip of 8 KB, one at a time.
- **CPU**: microseconds per round trip of 8 KB, with ${IN_FLIGHT} in flight.
- **level**: at _one disk_, an acknowledged request is written; at _one disk, flushed_, it is flushed. The second level of each
  system is measured at 8 KB only. Ratios of throughput compare AgentHub's defaults with the fastest row at any level. Ratios of
  latency compare rows of one level. In Python, ratios are those of the asyncio API.

Each peer has the fastest of the configurations that were tried. All asyncio programs run on uvloop, and Python's Redis clients
use hiredis.

- **AgentHub**: \`request\` and \`work\` with a concurrency of ${IN_FLIGHT}. The broker has its default settings, so it flushes before
  each acknowledgement and keeps a [history](../guides/history.md). _With threads_ is the Python SDK without an event loop.
- **Celery** on Redis: the \`solo\` pool, which was faster than \`prefork\` and \`threads\`; a prefetch of ${IN_FLIGHT}, as recommended
  for short tasks; \`acks_late\`; no gossip, heartbeats or rate limits. One thread sends requests and waits for the oldest.
- **taskiq** on Redis, which was about twice as fast as arq: the list broker, which had a lower latency than the stream broker and
  the same throughput; pools of 8 connections; no validation of parameters. taskiq polls for results, by default every 200 ms. Here
  it polls every 100 ms under load, which was faster than 20 or 50 ms, and without a pause for one request at a time.
- **BullMQ**: pending jobs are added in bulks of up to 10, the worker has a concurrency of ${IN_FLIGHT}, and completed jobs are removed.
  One \`QueueEvents\` listener receives all answers, which saves the Redis call of \`waitUntilFinished\`.
- **RabbitMQ** (\`aio-pika\`, \`amqplib\`, \`amqp091-go\`): persistent requests with asynchronous confirms, a prefetch of ${IN_FLIGHT},
  direct reply-to and \`TCP_NODELAY\`. A round trip ends when the confirm and the answer have arrived. Classic queues use version 2 of
  their storage, which was faster than version 1. They count as _one disk_, because RabbitMQ promises a flush only for quorum queues;
  in 3.10 classic queues flush too, but deliver first, and also confirm a request that the worker has acknowledged.
- **bare relay**, the ceiling: a grpc-js server forwards frames between two bidirectional streams, and neither decodes nor stores
  them. Its clients do the same JSON work, and put pending messages into one frame.

CPU limits the throughput of AgentHub. In TypeScript, the history takes about a quarter of all CPU time, and V8 is still compiling
during the measurement. In Python, the standard library's JSON takes over a quarter of the interpreter's time at 8 KB, and over half
of the requester's time at 100 KB. At 8 KB the rest is spread over many functions, and the broker needs about a third of all CPU time.
Other sizes of frames and flow-control windows are no faster. A single request waits for two flushes, because the answer is stored too.
`.trim();
}

const REDIS_CRASH = 'Request and answer are kept in the AOF.';
const REDIS_POWER = '`everysec`: about the last second of both is lost. `always`: both are kept.';
const RABBITMQ_WORKER = 'The request is redelivered when the connection closes.';
const RABBITMQ_ANSWER = 'An answer in transit is lost: direct reply-to delivers at most once.';

/** What each contender promises, as configured here. */
export const PROMISES: Table = {
  title: 'Promises for an acknowledged request and its answer',
  columns: ['', 'the server process crashes', 'the power fails', 'the worker crashes'],
  rows: [
    [
      '**AgentHub**',
      'Request and answer are kept.',
      'Both are kept. With _flush every second_, the last second of both may be lost.',
      'The request is redelivered after 10 s (`session.graceMs`), and has one answer.',
    ],
    [
      'Celery',
      REDIS_CRASH,
      REDIS_POWER,
      'The request is redelivered after the visibility timeout of one hour, because of `acks_late`. It is lost if the worker has popped it but not yet recorded that.',
    ],
    [
      'taskiq',
      REDIS_CRASH,
      REDIS_POWER,
      'The requests that the worker holds are lost, and get no answer. The stream broker would redeliver them.',
    ],
    [
      'BullMQ',
      `${REDIS_CRASH} The answer is only in the event stream, which keeps about 10,000 events.`,
      REDIS_POWER,
      'The request is redelivered once, after its lock of 30 s has expired. A second crash fails it.',
    ],
    [
      'RabbitMQ, classic queue',
      `The request is kept until the worker acknowledges it. ${RABBITMQ_ANSWER}`,
      'A confirm does not promise a flush, so the request may be lost. An answer in transit is lost.',
      RABBITMQ_WORKER,
    ],
    [
      'RabbitMQ, quorum queue',
      `The request is kept until the worker acknowledges it. ${RABBITMQ_ANSWER}`,
      'The request is kept. An answer in transit is lost.',
      RABBITMQ_WORKER,
    ],
    ['bare relay', 'Both are lost.', 'Both are lost.', 'The request is lost.'],
  ],
};
