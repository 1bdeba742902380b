import { z } from 'zod';
import type { RpcMethod } from '../../rpc/method.ts';
import { json, text } from '../../rpc/method.ts';
import { departureSchema } from '../cluster/lost-brokers.ts';

const count = z.number().nonnegative();

const affectedMailbox = z.object({
  mailbox: z.string(),
  tasks: count,
  oldestMs: count.optional(),
  growthPerMinute: count.optional(),
  workers: z.array(z.string()).optional(),
  errors: z.array(z.object({ worker: z.string(), error: z.string() })).optional(),
  types: z.array(z.string()).optional(),
});

const attention = z.object({ mailboxes: count, tasks: count, top: z.array(affectedMailbox) });

/** For a reason that brokers of the previous release don't report. */
const newAttention = attention.default(() => ({ mailboxes: 0, tasks: 0, top: [] }));

const counts = z.object({
  totals: z.object({
    mailboxes: count,
    queued: count,
    running: count,
    suspended: count,
    deadLetters: count,
    workers: count,
  }),
  attention: z.object({
    unserved: attention,
    unaccepted: newAttention,
    stopped: newAttention,
    outage: newAttention,
    growing: attention,
    paused: attention,
    deadLetters: attention,
    questions: attention,
    held: attention,
    setAside: attention,
    skipping: attention,
  }),
});

const latency = z.object({ p50: count, p90: count, p99: count, max: count, count });

const sample = z.object({
  at: count,
  accepted: count,
  completed: count.optional(),
  failed: count.optional(),
  queued: count,
  running: count,
  p50: count.optional(),
  p99: count.optional(),
});

const brokerReport = counts.extend({
  /** The shards that were counted. */
  shards: z.array(count),
  latency: z.object({ wait: latency, processing: latency, endToEnd: latency }).optional(),
  samples: z.array(sample),
  /** The kinds of this broker's own problems. Those of later releases are ignored. */
  problems: z.array(z.string()).default([]),
  departures: z.array(departureSchema).default([]),
});

const flowList = z.object({
  flows: z.array(z.object({ requester: z.string(), mailbox: z.string(), tasks: count })),
  truncated: z.boolean(),
});

/** A mailbox that needs attention, by its unqualified name. */
export type AffectedMailbox = z.infer<typeof affectedMailbox>;
/** The mailboxes that need attention for one reason, and those of them with the most tasks. */
export type Attention = z.infer<typeof attention>;
/** What the mailboxes of a namespace hold. */
export type Counts = z.infer<typeof counts>;
/** Rates per second, numbers of tasks, and end-to-end latencies in milliseconds. `at` is in Unix milliseconds. */
export type Sample = z.infer<typeof sample>;
/** One broker's part of the overview of a namespace. */
export type BrokerReport = z.infer<typeof brokerReport>;
/** The number of tasks by requester and mailbox, most first. `truncated` says that some are missing. */
export type FlowList = z.infer<typeof flowList>;

/** Asks a broker for its part of the overview of a namespace. */
export const REPORT_OVERVIEW: RpcMethod<string, BrokerReport> = {
  name: 'ReportOverview',
  request: text,
  response: json('overview report', brokerReport),
};

/** Asks a broker for the flows of a namespace that it has seen. */
export const REPORT_FLOWS: RpcMethod<string, FlowList> = {
  name: 'ReportFlows',
  request: text,
  response: json('flow report', flowList),
};
