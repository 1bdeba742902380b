import { create } from '@bufbuild/protobuf';
import type { Caller } from '../../auth/access-control.ts';
import type { Audit } from '../../auth/audit.ts';
import type { Store } from '../../cluster/store.ts';
import type { Clock, Random } from '../../std/clock.ts';
import { invalid, toHubError } from '../../std/errors.ts';
import type { CallInfo } from '../../transport/call-info.ts';
import { GetTaskRequestSchema } from '../../wire/gen/agenthub/v1/broker_pb.ts';
import type { TaskHistory } from '../tasks/history.ts';
import { mayReadOutput, refuseOutput } from '../tasks/output-access.ts';
import { standingOf } from '../tasks/task-access.ts';
import { SigningKeys } from './signing-key.ts';
import type { TaskIdentity } from './task-identity.ts';
import { identityOf, notIdentifiable } from './task-identity.ts';
import type { TaskClaims, TaskGrant } from './token.ts';
import { signToken, TASK_GRANTS, verifyToken } from './token.ts';

/** The lifetime of a token, in milliseconds. */
const DEFAULT_TTL_MS = 15 * 60_000;
const MIN_TTL_MS = 1000;
const MAX_TTL_MS = 24 * 60 * 60_000;

/** Creates and verifies short-lived tokens for single tasks. */
export class TaskTokens {
  readonly #options: TaskTokensOptions;
  readonly #keys: SigningKeys;

  constructor(options: TaskTokensOptions) {
    this.#options = options;
    this.#keys = new SigningKeys(options.store, options.clock, options.random);
  }

  /** See `Client.createTaskToken`. */
  async create(request: TaskTokenRequest, caller: Caller): Promise<TaskToken> {
    const { mailbox, taskId, ttlMs = DEFAULT_TTL_MS } = request;
    const { names, principal } = caller;
    if (mailbox === '') throw invalid('mailbox', 'must not be empty');
    if (!(ttlMs >= MIN_TTL_MS && ttlMs <= MAX_TTL_MS)) throw invalid('ttl', 'must be from 1s to 24h');
    const allow = TASK_GRANTS.filter((grant) => grant === 'read' || request.allow?.includes(grant));
    const qualified = names.qualify(mailbox, 'mailbox');
    const task = await this.#authorize(qualified, taskId, allow, caller);
    const exp = Math.min(
      Math.ceil((this.#options.clock.now() + ttlMs) / 1000),
      Math.floor(principal.expiresAt / 1000),
    );
    const claims: TaskClaims = {
      namespace: names.namespace,
      mailbox,
      taskId,
      requester: names.unqualify(task.requester),
      acceptedAtMs: task.acceptedAtMs,
      allow,
      iss: principal.name,
      credential: principal.credential,
      standing: standingOf(caller.currentPermissions(), { mailbox: qualified, requester: task.requester }),
      exp,
    };
    return { token: await signToken(claims, this.#keys), expiresAtMs: exp * 1000, allow };
  }

  /** Returns the claims of a token. Audits and rejects with `unauthenticated`, or rejects with the store's error. */
  async verify(token: string, { peer, action }: CallInfo): Promise<TaskClaims> {
    const { audit, clock } = this.#options;
    try {
      return await verifyToken(token, this.#keys, clock.now());
    } catch (error) {
      audit.refused({ who: '', peer }, action, toHubError(error));
      throw error;
    }
  }

  /** Finds the task, and checks that the caller itself may do everything that the token would allow. */
  async #authorize(
    mailbox: string,
    taskId: string,
    allow: readonly TaskGrant[],
    caller: Caller,
  ): Promise<TaskIdentity> {
    const request = create(GetTaskRequestSchema, {
      mailbox,
      taskId,
      includeResult: true,
      includeHistory: true,
    });
    const task = identityOf(await this.#options.history.get(request, caller));
    if (!task) throw notIdentifiable({ mailbox, taskId });
    const { requester } = task;
    const permissions = caller.currentPermissions();
    if (!mayReadOutput(permissions, mailbox, requester)) refuseOutput(caller, mailbox, requester);
    const isRequester = requester !== '' && permissions.may({ verb: 'be', resource: requester });
    if (!isRequester && allow.some((grant) => grant !== 'read'))
      caller.require({ verb: 'manage', resource: mailbox }, 'allow');
    return task;
  }
}

/** The dependencies of {@link TaskTokens}. */
export interface TaskTokensOptions {
  readonly store: Store;
  readonly history: TaskHistory;
  readonly audit: Audit;
  readonly clock: Clock;
  readonly random: Random;
}

/** What a token is to allow. */
export interface TaskTokenRequest {
  readonly mailbox: string;
  readonly taskId: string;
  /** `read` is always allowed. */
  readonly allow?: readonly TaskGrant[];
  /** The lifetime in milliseconds, from a second to a day. Default: 15 minutes. */
  readonly ttlMs?: number;
}

/** A token for one task. */
export interface TaskToken {
  /** Needs no escaping in a URL. */
  readonly token: string;
  /** Unix milliseconds. Never later than the expiry of its creator's credentials. */
  readonly expiresAtMs: number;
  readonly allow: readonly TaskGrant[];
}
