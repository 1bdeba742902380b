import type { Caller } from '../auth/access-control.ts';
import { requireOperation } from '../auth/operations.ts';
import type { ClusterInfo } from '../broker/queries/cluster/cluster-info.ts';
import type { DeadLetterGroup } from '../broker/queries/dead-letters/group-list.ts';
import type { ClusterGroupList, DeadLetterGroups } from '../broker/queries/dead-letters/groups.ts';
import type { MailboxDemand } from '../broker/queries/mailboxes/demand.ts';
import type { TaskWatch } from '../broker/queries/mailboxes/watch.ts';
import { BROADCAST, deadMailbox, parseMailbox, sourceMailbox } from '../core/mailbox-name.ts';
import { bareName, checkQualified } from '../core/namespace.ts';
import { HubError } from '../std/errors.ts';
import type * as pb from '../wire/gen/agenthub/v1/broker_pb.ts';
import { checkWorkerMailbox, maySeeCard } from './registry/card-checks.ts';
import { mayReadOutput } from './tasks/output-access.ts';

export type { DeadLetterGroup };

/** The groups of a mailbox, or of all if it is ''. The caller must be allowed to read the mailbox and its dead letters. */
export async function listDeadLetterGroups(
  deadLetters: DeadLetterGroups,
  unqualifiedMailbox: string,
  caller: Caller,
): Promise<ClusterGroupList> {
  const { names } = caller;
  const mailbox = sourceMailbox(names.qualify(unqualifiedMailbox, 'mailbox'));
  if (unqualifiedMailbox !== '') checkQualified(mailbox, 'mailbox');
  for (const resource of mailbox === '' ? [BROADCAST] : [mailbox, deadMailbox(mailbox)])
    caller.require({ verb: 'read', resource }, 'mailbox');
  const list = await deadLetters.list(names.namespace, mailbox);
  const groups = list.groups.map((group) => ({
    ...group,
    mailbox: names.unqualify(group.mailbox),
    error: names.unqualifyText(group.error),
  }));
  return { ...list, groups };
}

/** The demand of a mailbox whose card the caller may see. */
export async function getDemand(
  demand: MailboxDemand,
  unqualifiedMailbox: string,
  caller: Caller,
): Promise<number> {
  const mailbox = caller.names.qualify(unqualifiedMailbox, 'mailbox');
  checkWorkerMailbox(mailbox, 'a demand');
  if (!maySeeCard(caller.permissions, mailbox))
    caller.require({ verb: 'read', resource: mailbox }, 'mailbox');
  return await demand.of(mailbox);
}

/** The task events of a mailbox that the caller may read, without the errors that the caller may not read. */
export async function watchTasks(
  watch: TaskWatch,
  request: pb.WatchTasksRequest,
  caller: Caller,
): Promise<pb.WatchTasksResponse> {
  const { mailbox } = request;
  checkQualified(mailbox, 'mailbox');
  const { kind } = parseMailbox(bareName(mailbox));
  if (kind !== 'agent' && kind !== 'capability')
    throw new HubError('invalid', `mailbox must be an agent or type:…, not ${mailbox}`, { field: 'mailbox' });
  caller.require({ verb: 'read', resource: mailbox }, 'mailbox');
  const response = await watch.read(request);
  const permissions = caller.currentPermissions();
  const events = response.events.map((event) =>
    mayReadOutput(permissions, mailbox, event.requester) ? event : { ...event, error: '' },
  );
  return { ...response, events };
}

/** The owner of each partition of a mailbox that the caller may publish to or read. */
export function locate(cluster: ClusterInfo, mailbox: string, caller: Caller): pb.LocateResponse {
  checkQualified(mailbox, 'mailbox');
  if (!caller.permissions.mayPublishTo(mailbox))
    caller.require({ verb: 'read', resource: mailbox }, 'mailbox');
  return cluster.locate(mailbox);
}

/** Callers outside the default namespace see no load, because the load includes other namespaces. */
export function describeCluster(cluster: ClusterInfo, caller: Caller): Promise<pb.DescribeClusterResponse> {
  requireOperation(caller, 'describeCluster');
  return cluster.describe(caller.permissions.seesAllNamespaces);
}
