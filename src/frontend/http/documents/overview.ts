import { z } from '@hono/zod-openapi';
import type { Overview } from '../../../api/overview.ts';
import { PROBLEM_KINDS } from '../../../wire/documents/problem-kinds.ts';
import { missingPools } from '../responses.ts';
import { formatTime, timeSchema } from './time.ts';

const latencySchema = z
  .object({ p50: z.number(), p90: z.number(), p99: z.number(), max: z.number(), count: z.int() })
  .describe('In milliseconds, over the last minute. In a cluster, the values of the slowest broker.')
  .openapi('Latency');

const sampleSchema = z
  .object({
    at: timeSchema,
    accepted: z.number().describe('Tasks per second.'),
    completed: z.number().optional().describe('Tasks per second. Only in the default namespace.'),
    failed: z
      .number()
      .optional()
      .describe('Tasks per second that failed for good or expired. Only in the default namespace.'),
    queued: z.int(),
    running: z.int(),
    p50: z.number().optional().describe('End-to-end latency of the minute before, in milliseconds.'),
    p99: z.number().optional(),
  })
  .openapi('Sample');

const attentionSchema = z
  .object({
    mailboxes: z.int().describe('How many mailboxes are affected.'),
    tasks: z.int(),
    top: z
      .array(
        z.object({
          mailbox: z.string(),
          tasks: z.int(),
          oldestMs: z
            .int()
            .optional()
            .describe('The age of the oldest ready task, or of the oldest question.'),
          growthPerMinute: z.number().optional(),
          workers: z
            .array(z.string())
            .optional()
            .describe('The agents of up to five workers that are set aside.'),
          errors: z
            .array(z.object({ worker: z.string(), error: z.string() }))
            .optional()
            .describe('The latest errors of those workers. Only for callers who may manage the mailbox.'),
          types: z.array(z.string()).optional().describe('Up to five types that no worker accepts.'),
        }),
      )
      .describe('Up to five mailboxes, most tasks first.'),
  })
  .openapi('Attention');

/** The state of a namespace at a glance. */
export const overviewSchema = z
  .object({
    totals: z.object({
      mailboxes: z.int().describe('Mailboxes for tasks, without those for results and dead letters.'),
      queued: z.int().describe('Including delayed tasks, but no schedules.'),
      running: z.int(),
      suspended: z.int(),
      deadLetters: z.int(),
      workers: z.int().describe('Attachments of workers to mailboxes.'),
    }),
    latency: z
      .object({ wait: latencySchema, processing: latencySchema, endToEnd: latencySchema })
      .optional()
      .describe('Of all namespaces together. Only in the default namespace.'),
    samples: z.array(sampleSchema).describe('One every 3 seconds over the last 10 minutes, oldest first.'),
    attention: z.object({
      unserved: attentionSchema,
      unaccepted: attentionSchema,
      stopped: attentionSchema,
      outage: attentionSchema,
      growing: attentionSchema,
      paused: attentionSchema,
      deadLetters: attentionSchema,
      questions: attentionSchema,
      held: attentionSchema,
      setAside: attentionSchema,
      skipping: attentionSchema,
    }),
    problems: z
      .array(z.object({ kind: z.enum(PROBLEM_KINDS), brokers: z.array(z.string()) }))
      .describe('The problems of the brokers and of NATS, the most severe first.'),
    missingPools,
    missingBrokers: z.array(z.string()).describe('Brokers whose numbers are missing.'),
  })
  .openapi('Overview');

/** The number of tasks that one requester has sent to one mailbox. */
export const flowSchema = z
  .object({
    requester: z.string().describe('Empty for tasks without a requester.'),
    mailbox: z.string(),
    tasks: z.int().describe('An estimate under heavy load.'),
  })
  .openapi('Flow');

/** The document for an overview. */
export function overviewDocument(overview: Overview): z.infer<typeof overviewSchema> {
  return {
    ...overview,
    samples: overview.samples.map(({ at, accepted, completed, failed, queued, running, p50, p99 }) => ({
      at: formatTime(at),
      accepted: rounded(accepted),
      completed: completed && rounded(completed),
      failed: failed && rounded(failed),
      queued,
      running,
      p50: p50 && rounded(p50),
      p99: p99 && rounded(p99),
    })),
  };
}

/** All digits would double the size of the document. */
function rounded(value: number): number {
  return Math.round(value * 100) / 100;
}
