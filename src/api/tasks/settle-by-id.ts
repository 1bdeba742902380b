import type { Caller } from '../../auth/access-control.ts';
import type { Scoped } from '../../broker/rpc/method.ts';
import { nothing, raw, scoped } from '../../broker/rpc/method.ts';
import type { BrokerRpc } from '../../broker/rpc/broker-rpc.ts';
import type { Reporter, ReportsBroker } from '../../broker/tasks/reports.ts';
import { ReportStatus, TaskReports } from '../../broker/tasks/reports.ts';
import { BROADCAST, checkAgentId } from '../../core/mailbox-name.ts';
import { qualified } from '../../core/namespace.ts';
import type { Clock } from '../../std/clock.ts';
import { HubError } from '../../std/errors.ts';
import type { ProgressReport, ResultReport } from '../../wire/eventbus/reports.ts';
import { nativeProgress, nativeResult, readResult } from '../../wire/eventbus/reports.ts';
import { checkSize } from '../quotas/size.ts';
import type { Subscriptions } from '../sessions/subscriptions.ts';

/** The timeout for broadcasting the result of an unknown task to the other brokers, in milliseconds. */
const BROADCAST_TIMEOUT_MS = 2000;

/** The dependencies of {@link SettleById}. */
export interface SettleByIdOptions {
  readonly broker: ReportsBroker;
  readonly clock: Clock;
  /** The maximum size of a report, in bytes. */
  readonly taskBytes: number;
  readonly subscriptions: Pick<Subscriptions, 'broadcastResult'>;
}

/**
 * Handles results and progress that name a task id and an executor instead of a lease.
 * If there is no such task, the report is broadcast to all subscriptions of the namespace.
 */
export class SettleById {
  private readonly options: SettleByIdOptions;
  private readonly reports: TaskReports;
  private readonly broadcastRpc: BrokerRpc<Scoped<Buffer>, undefined>;

  constructor(options: SettleByIdOptions) {
    const { broker, clock, subscriptions } = options;
    this.options = options;
    this.reports = new TaskReports(broker, clock);
    this.broadcastRpc = broker.router.defineBrokerRpc(
      { name: 'ResultForAll', request: scoped<Buffer>(raw), response: nothing },
      ({ namespace, request }, done) => {
        const report = readResult(request);
        const result = nativeResult(report, { to: '', type: '', requester: '', now: clock.now() });
        subscriptions.broadcastResult(namespace, report.message.taskId, result);
        done(undefined, undefined);
      },
    );
  }

  /** Ends a task with a result. Resolves with false if the task has already ended differently, or has events. */
  async result(report: ResultReport, caller: Caller): Promise<boolean> {
    checkSize('result', report.bytes, this.options.taskBytes);
    const reportStatus = await submit(report, caller, (reporter) => this.reports.result(report, reporter));
    const { namespace } = caller.names;
    if (reportStatus === ReportStatus.unknown)
      this.broadcastRpc.callEach({ namespace, request: report.request }, BROADCAST_TIMEOUT_MS, () => {});
    return reportStatus !== ReportStatus.late;
  }

  /** Passes progress to the requester of its task. */
  async progress(report: ProgressReport, caller: Caller): Promise<void> {
    const { broker, clock } = this.options;
    checkSize('progress', report.bytes, this.options.taskBytes);
    const reportStatus = await submit(report, caller, (reporter) => this.reports.progress(report, reporter));
    if (reportStatus !== ReportStatus.unknown) return;
    const { namespace } = caller.names;
    // Carries the namespace, even if there is no executor.
    const to = qualified(namespace, report.message.executorAgentId);
    broker.progress.publishToAll(namespace, nativeProgress(report, { to, requester: '', now: clock.now() }));
  }
}

/**
 * Authorizes a report, and calls `send`. Resolves with `unknown` if there is no such task.
 *
 * @throws HubError `permission` if the caller may not act as the executor, or `not_found` if the task is unknown and the
 * caller may not broadcast.
 */
async function submit(
  report: ResultReport | ProgressReport,
  caller: Caller,
  send: (reporter: Reporter) => Promise<ReportStatus>,
): Promise<ReportStatus> {
  const { taskId: id, executorAgentId } = report.message;
  const executor = caller.names.qualify(executorAgentId, 'executor_agent_id');
  const permissions = caller.currentPermissions();
  if (permissions.limited) caller.require({ verb: 'be', resource: executor }, 'executor_agent_id');
  const reportStatus = await send({
    namespace: caller.names.namespace,
    ownMailbox: isAgentId(executorAgentId) ? executor : undefined,
    owns: (mailbox) => permissions.owns(mailbox),
  });
  if (reportStatus !== ReportStatus.unknown || permissions.mayPublishTo(BROADCAST)) return reportStatus;
  throw new HubError('not_found', `there is no task ${id} that ${executor} could report on`, {
    field: 'task_id',
  });
}

function isAgentId(name: string): boolean {
  try {
    checkAgentId(name, 'executor');
    return true;
  } catch {
    return false;
  }
}
