import { create } from '@bufbuild/protobuf';
import type { ListTasksRequest, SearchTasksRequest } from '../../../wire/gen/agenthub/v1/broker_pb.ts';
import { SearchTasksRequestSchema } from '../../../wire/gen/agenthub/v1/broker_pb.ts';
import { pageSize } from '../page.ts';
import type { Position, TaskOrder } from './order.ts';
import { BY_SHARD, NEWEST_FIRST } from './order.ts';
import type { ReachTest, TasksRequest } from './reach.ts';
import { reachTest } from './reach.ts';

/** Which page of which tasks the shards are asked for. Names are qualified, and times are those of acceptance. */
export interface Selection extends Omit<SearchTasksRequest, '$typeName' | 'pageToken'> {
  readonly namespace: string;
  readonly deadLetterGroup: string;
  readonly serialKey: string;
  readonly fairnessKey: string;
  readonly schedules: boolean;
  readonly isInReach: ReachTest | undefined;
  /** If false, dead letters and queued results match too, and so do kept results if `states` names their state. */
  readonly isUnfinishedOnly: boolean;
  readonly order: TaskOrder;
  /** The end of the previous page. */
  readonly after: Position | undefined;
}

/** The selection of `ListTasks`. @throws HubError `invalid` for the size or the token of the page. */
export function listSelection({ namespace, request, reach }: TasksRequest<ListTasksRequest>): Selection {
  const conditions = {
    ...create(SearchTasksRequestSchema),
    ...request,
    isInReach: reach && reachTest(reach),
  };
  return { ...conditions, ...pagingOf(request, BY_SHARD), namespace, isUnfinishedOnly: false };
}

/** The selection of a search of unfinished tasks. @throws HubError `invalid` for the size or the token of the page. */
export function searchSelection({ namespace, request, reach }: TasksRequest<SearchTasksRequest>): Selection {
  const conditions = {
    ...request,
    deadLetterGroup: '',
    serialKey: '',
    fairnessKey: '',
    schedules: false,
    isInReach: reach && reachTest(reach),
  };
  return { ...conditions, ...pagingOf(request, NEWEST_FIRST), namespace, isUnfinishedOnly: true };
}

function pagingOf(
  { pageSize: size, pageToken }: ListTasksRequest | SearchTasksRequest,
  order: TaskOrder,
): Pick<Selection, 'pageSize' | 'order' | 'after'> {
  return {
    pageSize: pageSize(size),
    order,
    after: pageToken === '' ? undefined : order.positionOf(pageToken),
  };
}
