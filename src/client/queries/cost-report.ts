import type { MessageInitShape } from '@bufbuild/protobuf';
import { invalid } from '../../std/errors.ts';
import type * as pb from '../../wire/gen/agenthub/v1/broker_pb.ts';
import { CostGrouping } from '../../wire/gen/agenthub/v1/broker_pb.ts';
import { checkOptionNames, name, optionNames, time } from '../base/checks.ts';
import type { HistoryGap } from './task-search.ts';

/** What `hub.cost` sums. */
export interface CostQuery {
  /** Default: `fairnessKey`. */
  readonly by?: 'fairnessKey' | 'mailbox' | undefined;
  /** The start of the period: a Date or Unix milliseconds. Default: the start of the history. */
  readonly since?: Date | number | undefined;
  /** The end of the period, which it excludes. Default: now. */
  readonly until?: Date | number | undefined;
  /** Only the tasks that were sent to this mailbox. */
  readonly mailbox?: string | undefined;
  /** Only the tasks with this fairness key. */
  readonly fairnessKey?: string | undefined;
  /** Only the tasks of this requester. */
  readonly requester?: string | undefined;
}

/** The tasks and the cost of a period. */
export interface CostSum {
  /** The tasks that have ended in the period. A replayed task counts once for each end. */
  readonly tasks: number;
  /** Those of them that have failed or expired. */
  readonly failures: number;
  /** What handlers have reported in the period, also for unfinished tasks; undefined if none has reported anything. */
  readonly cost: number | undefined;
  /** The estimates of the steps that have run without a report. They are not part of `cost`. */
  readonly estimatedCost: number;
}

/** The sums of one fairness key or mailbox. */
export interface CostGroup extends CostSum {
  /** The key or the mailbox; '' for the tasks without a key. */
  readonly name: string;
}

/** A period for which the sums may be too low. */
export interface CostGap extends HistoryGap {
  /** `not_started`, `deleted`, `erased`, `lost`, `worker_lost`, `old_version` or `lagging`. */
  readonly cause: string;
}

/** The result of `hub.cost`. */
export interface CostReport {
  /** The highest cost first. */
  readonly groups: readonly CostGroup[];
  readonly total: CostSum;
  /** The period that was summed, in Unix milliseconds. */
  readonly sinceMs: number;
  readonly untilMs: number;
  /** Empty if the history has the whole period. */
  readonly gaps: readonly CostGap[];
}

type CostRequest = Omit<MessageInitShape<typeof pb.GetCostRequestSchema>, '$typeName' | '$unknown'>;

const QUERY_NAMES = optionNames<CostQuery>({
  by: true,
  since: true,
  until: true,
  mailbox: true,
  fairnessKey: true,
  requester: true,
});

/** Loads all pages of a query. @throws HubError `invalid`, naming the option. */
export async function loadCostReport(
  query: CostQuery,
  fetchPage: (request: CostRequest) => Promise<pb.GetCostResponse>,
): Promise<CostReport> {
  const request = requestOf(query);
  const groups: CostGroup[] = [];
  // Several pages may report the same gap, and a gap that is still open grows.
  const gaps = new Map<string, CostGap>();
  for (let pageToken = ''; ;) {
    const page = await fetchPage({ ...request, pageToken });
    for (const { fairnessKey, mailbox, sum } of page.groups)
      groups.push({ name: fairnessKey || mailbox, ...sumOf(sum!) });
    for (const { cause, sinceMs, untilMs } of page.gaps)
      gaps.set(`${cause} ${sinceMs}`, { sinceMs: Number(sinceMs), untilMs: Number(untilMs), cause });
    pageToken = page.nextPageToken;
    if (pageToken !== '') continue;
    return {
      groups: groups.sort((a, b) => (b.cost ?? -1) - (a.cost ?? -1)),
      total: sumOf(page.total!),
      sinceMs: Number(page.sinceMs),
      untilMs: Number(page.untilMs),
      gaps: [...gaps.values()],
    };
  }
}

function requestOf(query: CostQuery): CostRequest {
  checkOptionNames(query, QUERY_NAMES);
  const { by = 'fairnessKey', since, until } = query;
  if (!['fairnessKey', 'mailbox'].includes(by))
    throw invalid('by', `must be 'fairnessKey' or 'mailbox', not ${by}`);
  return {
    groupBy: by === 'mailbox' ? CostGrouping.MAILBOX : CostGrouping.FAIRNESS_KEY,
    sinceMs: boundOf(since, 'since'),
    untilMs: boundOf(until, 'until'),
    mailbox: filterOf(query.mailbox, 'mailbox'),
    fairnessKey: filterOf(query.fairnessKey, 'fairnessKey'),
    requester: filterOf(query.requester, 'requester'),
  };
}

/** On the wire, 0 means no bound. */
function boundOf(value: Date | number | undefined, field: string): bigint {
  return value === undefined ? 0n : BigInt(Math.max(1, time(Number(value), field)));
}

/** On the wire, '' means no filter, which would bill one customer for all. */
function filterOf(value: string | undefined, field: string): string {
  if (value === '') throw invalid(field, 'must not be empty; leave it out to sum all tasks');
  return name(value ?? '', field);
}

function sumOf({ tasks, failures, cost, estimatedCost }: pb.CostSum): CostSum {
  return {
    tasks: Number(tasks),
    failures: Number(failures),
    cost: cost === undefined ? undefined : Number(cost),
    estimatedCost: Number(estimatedCost),
  };
}
