import { create } from '@bufbuild/protobuf';
import type { AccessControl, Caller } from '../../auth/access-control.ts';
import { Permissions } from '../../auth/policy/permissions.ts';
import type { Grant } from '../../auth/policy/policy.ts';
import { Policy } from '../../auth/policy/policy.ts';
import { ANONYMOUS } from '../../auth/policy/principal.ts';
import type { Standing } from '../../core/answerers.ts';
import { TASK_TOKEN_PREFIX } from '../../core/answerers.ts';
import { replyMailbox } from '../../core/mailbox-name.ts';
import { namespaceNamed } from '../../core/namespace.ts';
import type { Clock } from '../../std/clock.ts';
import { HubError } from '../../std/errors.ts';
import type { Tenant } from '../../core/overload/fair-shares.ts';
import type { CallInfo } from '../../transport/call-info.ts';
import type * as pb from '../../wire/gen/agenthub/v1/broker_pb.ts';
import { GetTaskRequestSchema } from '../../wire/gen/agenthub/v1/broker_pb.ts';
import type { EventPage } from '../../wire/native/streams/event-page.ts';
import type { TaskClient } from '../client.ts';
import type { Download } from '../payloads/payloads.ts';
import type { TaskAction } from '../tasks/actions.ts';
import { possibleChanges } from '../tasks/actions.ts';
import { auditedTask, markAnswerer, senderOf } from '../tasks/answers.ts';
import { redactedPage, redactResponse } from '../tasks/redaction.ts';
import type { KnownTask } from '../tasks/rerun.ts';
import { identityOf, notIdentifiable } from './task-identity.ts';
import type { TaskClaims, TaskGrant } from './token.ts';
import { tokenExpired } from './token.ts';

/** The action that each grant allows. */
const ACTIONS: Partial<Record<TaskGrant, TaskAction>> = { input: 'answer', cancel: 'cancel' };

/**
 * The broker as the holder of a task token may use it. Rules can't name a single task, so each method checks the task
 * against the token, and passes the request to a client that has only the kind of permission which the method needs.
 */
export class TokenHolder implements TaskClient {
  readonly #claims: TaskClaims;
  readonly #call: CallInfo;
  readonly #options: TokenHolderOptions;

  /** @throws HubError `permission` if the call names a namespace other than that of the token, or `unauthenticated` if its creator's credential was revoked. */
  constructor(claims: TaskClaims, call: CallInfo, options: TokenHolderOptions) {
    this.#claims = claims;
    this.#call = call;
    this.#options = options;
    if (call.namespace !== undefined && namespaceNamed(call.namespace) !== claims.namespace)
      this.#refuse(new HubError('permission', 'the task token is for another namespace'));
    if (!this.#caller({}).isStillValid())
      this.#refuse(
        new HubError('unauthenticated', "the task token's creator was revoked; ask for a new one"),
      );
  }

  get tenant(): Tenant {
    return this.#caller({}).tenant;
  }

  async getTask(request: pb.GetTaskRequest): Promise<pb.GetTaskResponse> {
    this.#require('read', request);
    const response = await this.#find(request);
    if (!request.includeResult) delete response.result;
    if (!request.includeHistory) delete response.record;
    if (request.answerers.length > 0)
      markAnswerer(response, request.answerers, senderOf(this.#caller({}), this.#standing));
    return response;
  }

  releaseResult(): void {
    this.#reader().releaseResult({ mailbox: this.#claims.mailbox, id: this.#claims.taskId });
  }

  mayReadOutput(): boolean {
    return this.#claims.allow.includes('read');
  }

  async downloadPayload(download: Download): Promise<void> {
    this.#require('read', this.#claims);
    const {
      task: view,
      result,
      record,
    } = await this.#find(create(GetTaskRequestSchema, { includeTask: true }));
    if (
      ![view?.task, result, record?.task, record?.result].some(
        (one) => one?.payloadRef?.id === download.ref.id,
      )
    )
      this.#refuse(new HubError('permission', 'the task token is for another task'));
    return this.#client({ read: ['*'] }).downloadPayload(download);
  }

  taskActions(known: KnownTask): TaskAction[] {
    const { allow } = this.#claims;
    return possibleChanges(known, senderOf(this.#caller({}), this.#standing)).filter((action) =>
      allow.some((grant) => ACTIONS[grant] === action),
    );
  }

  async *events(request: pb.ReadEventsRequest, signal: AbortSignal): AsyncIterable<EventPage> {
    this.#require('read', request);
    const { exp } = this.#claims;
    const { clock } = this.#options;
    const expiry = new AbortController();
    const timer = clock.after(exp * 1000 - clock.now(), () => expiry.abort());
    const reader = this.#reader();
    let isFirst = true;
    try {
      for await (const page of reader.events(request, AbortSignal.any([signal, expiry.signal]))) {
        // Checked after the read, because the id could be reused between an earlier check and the read.
        if (isFirst) await this.#find();
        isFirst = false;
        if (expiry.signal.aborted) break;
        yield redactedPage(page, 'end user');
      }
    } catch (error) {
      if (!expiry.signal.aborted) throw error;
    } finally {
      timer.cancel();
    }
    if (expiry.signal.aborted) throw tokenExpired();
  }

  async readJournal(request: pb.ReadJournalRequest): Promise<EventPage> {
    this.#require('read', request);
    if (!request.omitResults || request.lease)
      this.#refuse(new HubError('permission', 'a task token does not allow reading the results of steps'));
    const page = await this.#reader().readJournal(request);
    // Checked after the read, as in `events`.
    await this.#find();
    return redactedPage(page, 'end user');
  }

  async sendInput(request: pb.SendInputRequest): Promise<pb.SendInputResponse> {
    this.#require('input', request);
    await this.#find();
    return this.#client({ manage: [request.mailbox] }).sendInput(request, this.#standing);
  }

  async cancelTask(request: pb.CancelTaskRequest): Promise<pb.CancelTaskResponse> {
    this.#require('cancel', request);
    await this.#find();
    return this.#client({ manage: [request.mailbox] }).cancelTask(request);
  }

  /** If the token does not say what its creator may do, the creator may have been only the requester. */
  get #standing(): Standing {
    return this.#claims.standing ?? { lacksManage: this.#options.access.hasPolicy };
  }

  #require(grant: TaskGrant, { mailbox, taskId }: Pick<TaskClaims, 'mailbox' | 'taskId'>): void {
    const claims = this.#claims;
    if (mailbox !== claims.mailbox || taskId !== claims.taskId)
      this.#refuse(new HubError('permission', 'the task token is for another task'));
    if (!claims.allow.includes(grant))
      this.#refuse(new HubError('permission', `the task token does not allow ${grant}`), auditedTask(claims));
  }

  /** Gets the task of the token. Rejects if the task is gone, or if its id names a later task. */
  async #find(request = create(GetTaskRequestSchema)): Promise<pb.GetTaskResponse> {
    const { mailbox, taskId, requester, acceptedAtMs } = this.#claims;
    const response = await this.#client({ read: ['*'] }).getTask(
      create(GetTaskRequestSchema, {
        ...request,
        mailbox,
        taskId,
        includeResult: true,
        includeHistory: true,
        // The wait names other tasks.
        explain: false,
      }),
    );
    const found = identityOf(response);
    if (!found) throw notIdentifiable(this.#claims);
    if (found.requester !== requester || found.acceptedAtMs !== acceptedAtMs)
      this.#refuse(new HubError('permission', 'the task token is for an earlier task with this id'));
    return redactResponse(response, 'end user');
  }

  /** Each page of events is authorized by its requester. With `publish`, an unknown task is reported as not found. */
  #reader(): TaskClient {
    const { mailbox, requester } = this.#claims;
    return this.#client({ read: [requester === '' ? mailbox : replyMailbox(requester)], publish: [mailbox] });
  }

  #client(grants: Grants): TaskClient {
    return this.#options.clientOf(this.#caller(grants));
  }

  #refuse(refusal: HubError, on?: string): never {
    return this.#caller({}).refuse(refusal, on);
  }

  #caller(grants: Grants): Caller {
    const { namespace, iss, credential } = this.#claims;
    const principal = { ...ANONYMOUS, name: TASK_TOKEN_PREFIX + iss, credential, namespace };
    const policy = Policy.read({ rules: [{ who: ['*'], ...grants }] }, 'the task token');
    return this.#options.access.delegated(principal, Permissions.of(principal, policy), this.#call);
  }
}

/** The dependencies of a {@link TokenHolder}. */
export interface TokenHolderOptions {
  readonly access: AccessControl;
  readonly clock: Clock;
  readonly clientOf: (caller: Caller) => TaskClient;
}

type Grants = Partial<Record<Grant, readonly string[]>>;
