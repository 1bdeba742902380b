import { create } from '@bufbuild/protobuf';
import type { Caller } from '../../auth/access-control.ts';
import type { Permissions } from '../../auth/policy/permissions.ts';
import type { Broker } from '../../broker/broker.ts';
import type { NewSchedule } from '../../broker/ingress/publish-context.ts';
import { checkTaskId, taskNotFound } from '../../broker/tasks/views.ts';
import type { Standing } from '../../core/answerers.ts';
import { replyMailbox } from '../../core/mailbox-name.ts';
import { checkQualified } from '../../core/namespace.ts';
import type { Done } from '../../std/done.ts';
import { promised } from '../../std/done.ts';
import type { HubError } from '../../std/errors.ts';
import { toHubError } from '../../std/errors.ts';
import type {
  GetTaskRequest,
  GetTaskResponse,
  SendInputRequest,
  SendInputResponse,
  TaskView,
} from '../../wire/gen/agenthub/v1/broker_pb.ts';
import { GetTaskRequestSchema } from '../../wire/gen/agenthub/v1/broker_pb.ts';
import type { CancelCall } from '../../wire/gen/agenthub/v1/session_pb.ts';
import { CancelOutcome } from '../../wire/gen/agenthub/v1/session_pb.ts';
import { QuestionSchema } from '../../wire/gen/agenthub/v1/stream_pb.ts';
import type { Result } from '../../wire/gen/agenthub/v1/task_pb.ts';
import { auditedTask, sendInputAs } from './answers.ts';
import { mayReadOutput } from './output-access.ts';
import { readerOf, redactResponse, redactView } from './redaction.ts';
import { isRequestedBy, mayChangeTask, standingOf } from './task-access.ts';

type LookupBroker = Pick<Broker, 'finder' | 'inputs' | 'cancel'>;

/** Finds, cancels and answers single tasks anywhere in the cluster, within the caller's permissions. */
export class TaskLookup {
  private readonly broker: LookupBroker;

  constructor(broker: LookupBroker) {
    this.broker = broker;
  }

  /** Audits and reports `permission` if a new schedule would replace that of another requester. `done` is asynchronous. */
  checkScheduleChange(
    { mailbox, id, requester }: NewSchedule,
    caller: Caller,
    done: (error: HubError | undefined) => void,
  ): void {
    const request = create(GetTaskRequestSchema, { mailbox, taskId: id });
    const found = promised<GetTaskResponse>((respond) =>
      this.broker.finder.find(caller.names.namespace, request, undefined, respond),
    );
    found
      .then(({ task }) => {
        if (task?.repeat && task.requester !== '' && task.requester !== requester)
          caller.require({ verb: 'manage', resource: mailbox }, 'task.id');
      })
      .then(
        () => done(undefined),
        (error: unknown) => done(toHubError(error)),
      );
  }

  /**
   * Finds a task that the caller may see. The response is empty if there is none, and the error is `permission` if the
   * caller may not know whether there is one.
   */
  get(request: GetTaskRequest, caller: Caller, done: Done<GetTaskResponse>): void {
    const { mailbox } = request;
    this.getVisible(request, caller, (error, response) => {
      if (error) return done(error, undefined);
      if (response.task || mailbox === '') return done(undefined, response);
      // A caller that may not read the mailbox must not learn whether the task exists.
      respondIfAllowed(() => caller.require({ verb: 'read', resource: mailbox }, 'mailbox'), done, response);
    });
  }

  /** Like {@link get}, but without the error `permission`. */
  getVisible(request: GetTaskRequest, caller: Caller, done: Done<GetTaskResponse>): void {
    const permissions = caller.currentPermissions();
    const respond: Done<GetTaskResponse> = (error, response) => {
      if (error) return done(error, undefined);
      const { task } = response;
      if (task) redact(task, permissions);
      if (task && !mayReadOutput(permissions, task.mailbox, task.requester)) {
        response.failures = [];
        if (response.wait) response.wait.error = '';
      }
      // Workers of a mailbox may see its tasks, but not the results of other workers.
      if (response.result && !mayReadResult(permissions, response.result)) delete response.result;
      done(
        undefined,
        task ? redactResponse(response, readerOf(permissions, task.mailbox, task.requester)) : response,
      );
    };
    this.find(request, caller, (view) => maySee(permissions, view), respond);
  }

  /** Cancels a task. The caller must be its requester, or be allowed to manage its mailbox. */
  cancel(
    request: Pick<CancelCall, 'mailbox' | 'taskId' | 'reason'>,
    caller: Caller,
    done: Done<CancelOutcome>,
  ): void {
    this.authorizeChange(request, caller, (error, mailbox) => {
      if (error) done(error, undefined);
      else if (mailbox === undefined) done(undefined, CancelOutcome.NOT_FOUND);
      else this.broker.cancel(mailbox, request.taskId, request.reason, done);
    });
  }

  /** See `Client.sendInput`. */
  sendInput(
    request: SendInputRequest,
    caller: Caller,
    done: Done<SendInputResponse>,
    given?: Standing,
  ): void {
    const { mailbox } = request;
    checkQualified(mailbox, 'mailbox');
    const permissions = caller.currentPermissions();
    const send = (standing: Standing): void =>
      void sendInputAs(caller, this.broker.inputs, request, standing).then(
        (response) => done(undefined, response),
        (thrown: unknown) => done(toHubError(thrown), undefined),
      );
    if (given ?? !permissions.limited) return send(given ?? {});
    this.findToChange(request, caller, (error, view) => {
      if (error) return done(error, undefined);
      const standing = standingOf(permissions, { mailbox, requester: view?.requester ?? '' });
      if (view ?? !standing.lacksManage) send(standing);
      else done(taskNotFound(request), undefined);
    });
  }

  /**
   * Checks that the caller may cancel a task. `done` gets the mailbox of the task, or `undefined` if there is
   * no such task for the caller. The error is `permission` if the caller may not know whether there is one.
   */
  authorizeChange(
    { mailbox, taskId }: Pick<CancelCall, 'mailbox' | 'taskId'>,
    caller: Caller,
    done: Done<string | undefined>,
  ): void {
    const permissions = caller.currentPermissions();
    if (mailbox !== '' && (!permissions.limited || mayChangeTask(permissions, { mailbox, requester: '' })))
      return done(undefined, mailbox);
    this.findToChange({ mailbox, taskId }, caller, (error, view) =>
      error ? done(error, undefined) : done(undefined, view?.mailbox),
    );
  }

  private findToChange(
    { mailbox, taskId }: Pick<CancelCall, 'mailbox' | 'taskId'>,
    caller: Caller,
    done: Done<TaskView | undefined>,
  ): void {
    const permissions = caller.currentPermissions();
    const request = create(GetTaskRequestSchema, { taskId, mailbox });
    const isAllowed = (view: TaskView): boolean =>
      !permissions.limited || mayChangeTask(permissions, view) || isKnownEnd(permissions, view);
    // With a bare id, the caller may mean a task that it may only see.
    const isCandidate = (view: TaskView): boolean => isAllowed(view) || maySeeDetails(permissions, view);
    this.find(request, caller, isCandidate, (error, response) => {
      if (error) return done(error, undefined);
      if (response.task && isAllowed(response.task)) return done(undefined, response.task);
      if (mailbox === '' || permissions.mayPublishTo(mailbox)) return done(undefined, undefined);
      respondIfAllowed(
        () =>
          caller.require({ verb: 'manage', resource: mailbox }, 'mailbox', auditedTask({ mailbox, taskId })),
        done,
        undefined,
      );
    });
  }

  /** Finds a task that satisfies the predicate, which applies only to a caller with limited permissions. */
  private find(
    request: GetTaskRequest,
    caller: Caller,
    isAllowed: (view: TaskView) => boolean,
    done: Done<GetTaskResponse>,
  ): void {
    try {
      checkTaskId(request.taskId);
    } catch (error) {
      return done(toHubError(error), undefined);
    }
    const { limited } = caller.currentPermissions();
    this.broker.finder.find(caller.names.namespace, request, limited ? isAllowed : undefined, done);
  }
}

/** Hides the session that holds a task, and what its workers have written, from callers that may not see them. */
export function redact(view: TaskView, permissions: Permissions): TaskView {
  if (!permissions.limited) return view;
  if (!permissions.may({ verb: 'admin', resource: 'listAgents' })) view.sessionId = '';
  redactView(view, readerOf(permissions, view.mailbox, view.requester));
  if (mayReadOutput(permissions, view.mailbox, view.requester)) return view;
  view.question &&= create(QuestionSchema, {
    atMs: view.question.atMs,
    timeoutAtMs: view.question.timeoutAtMs,
  });
  view.subtaskQuestions = [];
  view.replayWarnings = [];
  view.hold &&= { ...view.hold, reason: '' };
  view.progress &&= { ...view.progress, message: '', payload: new Uint8Array(0), contentType: '' };
  return view;
}

/** Whether the caller may see more of a task than its outcome. */
export function maySeeDetails(permissions: Permissions, view: TaskView): boolean {
  if (!permissions.limited) return true;
  return isRequestedBy(permissions, view) || permissions.may({ verb: 'read', resource: view.mailbox });
}

/** A result without a requester belongs to the readers of its mailbox, like the record of its task. */
function mayReadResult(permissions: Permissions, { to, requester }: Result): boolean {
  return permissions.may({ verb: 'read', resource: requester === '' ? to : replyMailbox(requester) });
}

function maySee(permissions: Permissions, view: TaskView): boolean {
  return maySeeDetails(permissions, view) || isKnownEnd(permissions, view);
}

/**
 * Whether the view reveals only that the id was used in the mailbox, and the outcome. Republishing the id would reveal
 * the same.
 */
function isKnownEnd(permissions: Permissions, { mailbox, acceptedAtMs }: TaskView): boolean {
  return acceptedAtMs === 0n && permissions.mayPublishTo(mailbox);
}

function respondIfAllowed<T>(check: () => void, done: Done<T>, value: T): void {
  try {
    check();
  } catch (error) {
    return done(toHubError(error), undefined);
  }
  done(undefined, value);
}
