import { create } from '@bufbuild/protobuf';
import type { Caller } from '../../auth/access-control.ts';
import type { Permissions } from '../../auth/policy/permissions.ts';
import type { Broker } from '../../broker/broker.ts';
import { taskNotFound } from '../../broker/tasks/views.ts';
import { checkQualified } from '../../core/namespace.ts';
import { withoutPartition } from '../../core/placement/rules.ts';
import { promised } from '../../std/done.ts';
import { HubError } from '../../std/errors.ts';
import type * as pb from '../../wire/gen/agenthub/v1/broker_pb.ts';
import { GetTaskRequestSchema, RunScheduleResponseSchema } from '../../wire/gen/agenthub/v1/broker_pb.ts';
import type { TaskLookup } from './lookup.ts';

/** The dependencies of {@link runSchedule}. */
export interface RunScheduleServices {
  readonly lookup: TaskLookup;
  readonly schedules: Pick<Broker, 'finder' | 'scheduleRunner'>;
}

/** See `Client.runSchedule`. The mailbox is qualified. */
export async function runSchedule(
  { lookup, schedules: { finder, scheduleRunner } }: RunScheduleServices,
  request: pb.RunScheduleRequest,
  caller: Caller,
  acceptedAtMs?: bigint,
): Promise<pb.RunScheduleResponse> {
  checkQualified(request.mailbox, 'mailbox');
  const { mailbox, taskId } = request;
  const allowed = await promised<string | undefined>((done) => lookup.authorizeChange(request, caller, done));
  if (allowed === undefined) throw taskNotFound(request);
  const { task } = await promised<pb.GetTaskResponse>((done) =>
    finder.find(caller.names.namespace, create(GetTaskRequestSchema, { mailbox, taskId }), undefined, done),
  );
  if (!task) throw taskNotFound(request);
  const refusal = runRefusal(caller.currentPermissions(), mailbox, task.type);
  if (refusal) caller.refuse(refusal);
  if (acceptedAtMs !== undefined && acceptedAtMs !== task.acceptedAtMs) {
    const [expected, actual] = [acceptedAtMs, task.acceptedAtMs].map((ms) =>
      new Date(Number(ms)).toISOString(),
    );
    throw new HubError(
      'precondition',
      `the schedule has run or changed since: its acceptedAt is ${actual}, not ${expected}; check its latest task`,
      { field: 'acceptedAt' },
    );
  }
  const id = await promised<string>((done) => scheduleRunner.run({ mailbox, id: taskId }, done));
  return create(RunScheduleResponseSchema, { id });
}

/** Why a principal that may cancel a schedule may not run it, or `undefined` if it may. The mailbox is qualified. */
export function runRefusal(permissions: Permissions, mailbox: string, type: string): HubError | undefined {
  const resource = withoutPartition(mailbox);
  return permissions.refusal({ verb: 'publish', resource, type, requester: '' }, 'mailbox');
}
