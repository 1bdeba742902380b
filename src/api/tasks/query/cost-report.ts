import type { MessageInitShape } from '@bufbuild/protobuf';
import { create } from '@bufbuild/protobuf';
import type { CostSum } from '../../../core/cost/sums.ts';
import { CostSums } from '../../../core/cost/sums.ts';
import type { CostGap, CostQuery, SearchIndex } from '../../../history/history.ts';
import { gapsWithin } from '../../../history/history.ts';
import { invalid } from '../../../std/errors.ts';
import type {
  CostSumSchema,
  GetCostRequest,
  GetCostResponse,
} from '../../../wire/gen/agenthub/v1/broker_pb.ts';
import { CostGrouping, GetCostResponseSchema } from '../../../wire/gen/agenthub/v1/broker_pb.ts';

/** Keeps a page of the longest names below the 4 MiB that gRPC clients accept by default. */
const MAX_PAGE_SIZE = 10_000;
const TOKEN = /^([1-7]?\d{1,12})\.([1-7]?\d{1,12})\.([\w-]*)$/;

const GROUPINGS: Readonly<Record<number, CostQuery['groupBy']>> = {
  [CostGrouping.UNSPECIFIED]: 'fairnessKey',
  [CostGrouping.FAIRNESS_KEY]: 'fairnessKey',
  [CostGrouping.MAILBOX]: 'mailbox',
};

/**
 * One page of `GetCost`, from all parts of the period. Names are qualified.
 *
 * @throws HubError `invalid`, naming the field, or `unavailable`.
 */
export async function costPage(
  index: Pick<SearchIndex, 'sumCost'>,
  namespace: string,
  request: GetCostRequest,
  now: number,
): Promise<GetCostResponse> {
  const query = queryOf(namespace, request, now);
  const { untilMs, groupBy } = query;
  const sums = new CostSums(query);
  const gaps: CostGap[] = [];
  let part = await index.sumCost(query);
  const { sinceMs } = part;
  for (;;) {
    sums.merge(part);
    gaps.push(...gapsWithin(part.gaps, sinceMs, untilMs));
    if (part.restUntilMs === undefined) break;
    part = await index.sumCost({ ...query, sinceMs, untilMs: part.restUntilMs });
  }
  const groups = sums.groups();
  const hasMore = groups.splice(query.limit - 1).length > 0;
  return create(GetCostResponseSchema, {
    groups: groups.map(([name, sum]) => ({ [groupBy]: name, sum: sumMessage(sum) })),
    // The token fixes the period, so that all pages are about the same tasks.
    nextPageToken: hasMore
      ? `${sinceMs}.${untilMs}.${Buffer.from(groups.at(-1)![0]).toString('base64url')}`
      : '',
    total: sumMessage(sums.total),
    sinceMs: BigInt(sinceMs),
    untilMs: BigInt(untilMs),
    gaps: gapsWithin(gaps, sinceMs, untilMs).map((gap) => ({
      cause: gap.cause,
      sinceMs: BigInt(gap.sinceMs),
      untilMs: BigInt(gap.untilMs),
    })),
  });
}

function queryOf(namespace: string, request: GetCostRequest, now: number): CostQuery {
  const groupBy = GROUPINGS[request.groupBy];
  if (groupBy === undefined) throw invalid('group_by', `must be a CostGrouping, not ${request.groupBy}`);
  if (request.pageSize > MAX_PAGE_SIZE) throw invalid('page_size', `must be at most ${MAX_PAGE_SIZE}`);
  return {
    namespace,
    groupBy,
    mailbox: request.mailbox || undefined,
    fairnessKey: request.fairnessKey || undefined,
    requester: request.requester || undefined,
    // One more group shows whether a page follows.
    limit: (request.pageSize || MAX_PAGE_SIZE) + 1,
    ...(request.pageToken === '' ? periodOf(request, now) : positionOf(request.pageToken)),
  };
}

type Position = Pick<CostQuery, 'sinceMs' | 'untilMs' | 'after'>;

function periodOf({ sinceMs, untilMs }: GetCostRequest, now: number): Position {
  if (sinceMs < 0n) throw invalid('since_ms', 'must not be negative');
  if (untilMs < 0n) throw invalid('until_ms', 'must not be negative');
  if (untilMs > 0n && sinceMs >= untilMs)
    throw invalid(
      'since_ms',
      `must be before the end of the period, but ${sinceMs} is not before ${untilMs}`,
    );
  const endMs = Math.min(Number(untilMs) || Infinity, Math.floor(now) + 1);
  return { sinceMs: sinceMs === 0n ? undefined : Math.min(Number(sinceMs), endMs), untilMs: endMs };
}

function positionOf(token: string): Position {
  const match = TOKEN.exec(token);
  if (match === null) throw invalid('page_token', 'is not a token from an earlier page of this query');
  return {
    sinceMs: Number(match[1]),
    untilMs: Number(match[2]),
    after: Buffer.from(match[3]!, 'base64url').toString(),
  };
}

function sumMessage({
  tasks,
  failures,
  cost,
  estimatedCost,
}: CostSum): MessageInitShape<typeof CostSumSchema> {
  return {
    tasks: BigInt(tasks),
    failures: BigInt(failures),
    ...(cost !== undefined && { cost: BigInt(cost) }),
    estimatedCost: BigInt(estimatedCost),
  };
}
