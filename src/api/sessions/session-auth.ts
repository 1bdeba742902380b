import { HubError } from '../../std/errors.ts';
import type { Permissions } from '../../auth/policy/permissions.ts';
import type { Attach } from '../../wire/gen/agenthub/v1/session_pb.ts';
import type { Caller } from '../../auth/access-control.ts';

/** A session whose client can be asked for new credentials. */
interface Cleared {
  goAway(reason: string, deadlineMs: number, draining: boolean): void;
  close(error: HubError): void;
}

/** The credentials that the client of a session presented with its latest connection, and what they allow now. */
export class SessionAuth {
  caller: Caller;
  permissions: Permissions;
  private readonly graceMs: number;
  /** Whether the credentials were withdrawn. */
  private withdrawn = false;
  /** When the client was asked for new credentials; 0 if it was not. */
  private askedAt = 0;

  /**
   * @param graceMs how long a client has to reconnect with new credentials once the old ones are void, in milliseconds.
   */
  constructor(caller: Caller, graceMs: number) {
    this.caller = caller;
    this.permissions = caller.permissions;
    this.graceMs = graceMs;
  }

  /** The client has presented credentials again. Call {@link review} to evaluate them. */
  renew(caller: Caller): void {
    this.caller = caller;
    this.askedAt = 0;
  }

  /** Evaluates the credentials under the current policy, with the current groups. */
  review(): void {
    this.withdrawn = !this.caller.isStillValid();
    this.permissions = this.caller.currentPermissions();
  }

  /** The reason why the client may not make that attachment, or `undefined` if it may. */
  refusal({
    mailbox,
    agent,
    listener,
  }: Pick<Attach, 'mailbox' | 'agent' | 'listener'>): HubError | undefined {
    const { permissions } = this;
    if (!permissions.limited) return undefined;
    if (agent !== '' && agent !== mailbox) {
      const refusal = permissions.refusal({ verb: 'be', resource: agent }, 'agent');
      if (refusal) return refusal;
    }
    return permissions.refusal({ verb: listener ? 'read' : 'work', resource: mailbox }, 'mailbox');
  }

  /**
   * Asks the client to reconnect if its credentials have expired or were withdrawn, and closes the session's connection
   * if it does not do so in time.
   */
  check(now: number, session: Cleared): void {
    const { source, expiresAt } = this.caller.principal;
    if (!this.withdrawn && now < expiresAt) {
      this.askedAt = 0;
      return;
    }
    const what = `${source === 'cert' ? 'certificate' : 'token'} ${this.withdrawn ? 'was withdrawn' : 'has expired'}`;
    if (this.askedAt === 0) {
      this.askedAt = now;
      session.goAway(`the ${what}; reconnect with a new one`, this.graceMs, false);
    } else if (Math.abs(now - this.askedAt) >= this.graceMs) {
      session.close(new HubError('unauthenticated', `the ${what}; open a session with a new one`));
    }
  }
}
