import type { Metrics } from '../obs/metrics.ts';
import type { Clock } from '../std/clock.ts';
import type { HubError } from '../std/errors.ts';
import { toHubError } from '../std/errors.ts';
import type { Logger } from '../std/logger.ts';

/**
 * How many denials are logged per second for each caller, and for how many callers. Further denials are only counted,
 * so that they can't fill the disk. The limit is per caller, so that one caller's denials can't hide another's.
 */
const REFUSALS_PER_SECOND = 20;
const MAX_CALLERS = 50;

/** The calls that succeed before their work is done. */
const ONLY_STARTS: ReadonlySet<string> = new Set(['eraseTasks']);

/** The caller that an audit log entry is about. */
export interface Actor {
  /** The name of the principal, or empty if it is unknown. */
  readonly who: string;
  readonly peer: string;
  /** The namespace that the call refers to. Absent for the default one. */
  readonly namespace?: string;
}

/** What an action changes. A function gets the action's result, or `undefined` if the action has failed. */
export type AuditTarget<T> = string | ((result: T | undefined) => string);

/**
 * The audit log: every administrative action, permission change and denial, with its caller. Each is a log line with
 * `audit: true`, and is counted in the metrics.
 */
export class Audit {
  private readonly logger: Logger;
  private readonly metrics: Metrics;
  private readonly clock: Clock;
  private readonly policyFile: string | undefined;
  private second = 0;
  /** The number of denials logged in this second, by caller. All unauthenticated callers count as one. */
  private readonly written = new Map<string, number>();
  private suppressed = 0;

  /** @param policyFile the path of the policy, which is logged with permission errors */
  constructor(logger: Logger, metrics: Metrics, clock: Clock, policyFile?: string) {
    this.logger = logger.child({ audit: true });
    this.metrics = metrics;
    this.clock = clock;
    this.policyFile = policyFile;
  }

  /** Logs an action that succeeded or failed. `on` is its target. */
  record(actor: Actor, action: string, on: string, error?: HubError): void {
    this.metrics.audited.of(action).add();
    const result = error ? error.code : 'done';
    const more = error ? { error: error.message } : {};
    this.logger.info(
      { ...actor, action, on, result, ...more },
      `${action}: ${!error && ONLY_STARTS.has(action) ? 'started' : result}`,
    );
  }

  /** Logs the end of work that has outlasted the call that started it. */
  ended(
    actor: Actor,
    action: string,
    on: string,
    outcome: { readonly tasks: number; readonly warnings: readonly string[] },
  ): void {
    this.metrics.audited.of(action).add();
    const result = outcome.warnings.length > 0 ? 'warnings' : 'done';
    this.logger.info({ ...actor, action, on, result, ...outcome }, `${action}: ${result}`);
  }

  /** Runs an action, and logs its outcome. */
  async during<T>(actor: Actor, action: string, on: AuditTarget<T>, run: () => T | Promise<T>): Promise<T> {
    const targetOf = typeof on === 'string' ? (): string => on : on;
    try {
      const value = await run();
      this.record(actor, action, targetOf(value));
      return value;
    } catch (error) {
      this.record(actor, action, targetOf(undefined), toHubError(error));
      throw error;
    }
  }

  /** Logs an authentication or authorization failure. Other errors are ignored. */
  refused(actor: Actor, action: string, error: HubError, on?: string): void {
    const { code, message } = error;
    if (code !== 'unauthenticated' && code !== 'permission') return;
    this.metrics.denied.of(code).add();
    const second = Math.floor(this.clock.now() / 1000);
    if (second !== this.second) {
      this.second = second;
      this.written.clear();
    }
    const caller = `${actor.namespace ?? ''}\n${actor.who}`;
    const written = this.written.get(caller) ?? 0;
    if (written >= REFUSALS_PER_SECOND || (written === 0 && this.written.size >= MAX_CALLERS)) {
      this.suppressed++;
      return;
    }
    this.written.set(caller, written + 1);
    const more = {
      ...(on === undefined ? {} : { on }),
      ...(code === 'permission' && this.policyFile !== undefined ? { policy: this.policyFile } : {}),
      ...(this.suppressed > 0 ? { notWritten: this.suppressed } : {}),
    };
    this.suppressed = 0;
    this.logger.warn({ ...actor, action, result: code, error: message, ...more }, `${action}: refused`);
  }
}
