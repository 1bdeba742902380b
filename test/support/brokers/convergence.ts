import type { Hub } from '../../../src/client/index.ts';
import { Admin, Broker } from '../../../src/client/index.ts';
import { TaskState } from '../../../src/wire/gen/agenthub/v1/broker_pb.ts';

/** Why a cluster has not converged yet: shards without their assigned owner, unapplied records, unsettled tasks. */
export async function convergenceProblems(hub: Hub): Promise<string[]> {
  const problems: string[] = [];
  const { shards } = await hub.call(Admin.method.listShards, {});
  for (const { shard, owner, assigned, lag, outbox } of shards) {
    if (owner === '' || owner !== assigned)
      problems.push(
        `shard ${shard} is served by ${owner || 'nobody'}, and assigned to ${assigned || 'nobody'}`,
      );
    if (lag > 0n) problems.push(`the owner of shard ${shard} has ${lag} records to apply`);
    if (outbox > 0n) problems.push(`shard ${shard} has ${outbox} results to forward`);
  }
  const { agents } = await hub.call(Admin.method.listAgents, { pageSize: 1000 });
  const sessions = new Set(agents.map(({ sessionId }) => sessionId));
  const { tasks } = await hub.call(Broker.method.listTasks, { pageSize: 1000 });
  for (const { id, mailbox, state, sessionId } of tasks) {
    const dead = state === TaskState.RUNNING && !sessions.has(sessionId);
    problems.push(`${id} is left in ${mailbox}${dead ? `, held by the dead session ${sessionId}` : ''}`);
  }
  return problems;
}
