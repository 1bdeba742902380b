import { HubError } from '../../std/errors.ts';
import type { Permissions } from '../../auth/policy/permissions.ts';
import type { Attach } from '../../wire/gen/agenthub/v1/session_pb.ts';
import type { Caller } from '../../auth/access-control.ts';

/** A session whose client can be asked for new credentials. */
interface ReconnectableSession {
  goAway(reason: string, deadlineMs: number, draining: boolean): void;
  close(error: HubError): void;
}

/** The credentials of a session's latest connection, and their current permissions. */
export class SessionAuth {
  caller: Caller;
  permissions: Permissions;
  private readonly graceMs: number;
  /** Whether the credentials were revoked. */
  private revoked = false;
  /** When the client was asked for new credentials, on the monotonic clock. */
  private reconnectRequestedAt: number | undefined;

  /** @param graceMs how long a client has to reconnect after its credentials expire or are revoked, in milliseconds. */
  constructor(caller: Caller, graceMs: number) {
    this.caller = caller;
    this.permissions = caller.permissions;
    this.graceMs = graceMs;
  }

  /** Replaces the credentials. Call {@link reauthorize} to evaluate them. */
  renew(caller: Caller): void {
    this.caller = caller;
    this.reconnectRequestedAt = undefined;
  }

  /** Evaluates the credentials under the current policy, with the current groups. */
  reauthorize(): void {
    this.revoked = !this.caller.isStillValid();
    this.permissions = this.caller.currentPermissions();
  }

  /** The error if the client may not create the attachment. */
  refusal({
    mailbox,
    agent,
    listener,
    consume,
  }: Pick<Attach, 'mailbox' | 'agent' | 'listener' | 'consume'>): HubError | undefined {
    const { permissions } = this;
    if (!permissions.limited) return undefined;
    if (agent !== '' && agent !== mailbox) {
      const refusal = permissions.refusal({ verb: 'be', resource: agent }, 'agent');
      if (refusal) return refusal;
    }
    return permissions.refusal(
      { verb: listener && !consume ? 'read' : 'work', resource: mailbox },
      'mailbox',
    );
  }

  /**
   * Asks the client to reconnect if its credentials have expired or were revoked. Closes the connection if the client
   * does not reconnect within the grace period. `now` and `elapsed` are the two readings of the `Clock`.
   */
  check(now: number, elapsed: number, session: ReconnectableSession): void {
    const { source, expiresAt } = this.caller.principal;
    if (!this.revoked && now < expiresAt) {
      this.reconnectRequestedAt = undefined;
      return;
    }
    const what = `${source === 'cert' ? 'certificate' : 'token'} ${this.revoked ? 'was revoked' : 'has expired'}`;
    if (this.reconnectRequestedAt === undefined) {
      this.reconnectRequestedAt = elapsed;
      session.goAway(`the ${what}; reconnect with a new one`, this.graceMs, false);
    } else if (elapsed - this.reconnectRequestedAt >= this.graceMs) {
      session.close(new HubError('unauthenticated', `the ${what}; open a session with a new one`));
    }
  }
}
