import type { AccessControl, Caller } from '../auth/access-control.ts';
import type { RequestedRules } from '../core/placement/rules.ts';
import { promised } from '../std/done.ts';
import type { Logger, LogLevel, LogThreshold } from '../std/logger.ts';
import type { CallInfo } from '../transport/call-info.ts';
import type { Capacity } from '../wire/documents/capacity.ts';
import { withoutMailboxNames } from '../wire/documents/capacity.ts';
import type { DrainStatus, Health } from '../wire/documents/health.ts';
import type { PlacementDocument } from '../wire/documents/placement-document.ts';
import type { OpsTarget } from './ops-target.ts';

/**
 * The operational API of a pod: health, metrics, capacity, drain, placement and log level. It is separate from `Api`
 * because, with `--workers`, the primary process serves it for all child processes and has no broker of its own.
 */
export class OpsApi {
  readonly #options: OpsOptions;

  constructor(options: OpsOptions) {
    this.#options = options;
  }

  /** The health checks, which need no credentials. */
  async health(): Promise<Health> {
    return this.#options.target.health();
  }

  /** The Prometheus exposition. Needs the permission `metrics`, unless metrics are public. */
  async metrics(call: CallInfo): Promise<{ readonly contentType: string; readonly text: string }> {
    const { target, publicMetrics } = this.#options;
    if (!publicMetrics) await this.#authorize(call, 'metrics');
    return { contentType: target.metrics.contentType, text: await target.metrics.text() };
  }

  /** The capacity report, authorized like {@link metrics}. Only callers who may list mailboxes see their names. */
  async capacity(call: CallInfo): Promise<Capacity> {
    const { target, publicMetrics } = this.#options;
    let caller: Caller | undefined;
    if (!publicMetrics) caller = await this.#authorize(call, 'metrics');
    else if (call.authorization !== undefined)
      caller = await this.#authorize(call, 'metrics').catch(() => undefined);
    const seesNames =
      caller !== undefined &&
      caller.permissions.seesAllNamespaces &&
      caller.permissions.may({ verb: 'admin', resource: 'listMailboxes' });
    const report = await target.capacity();
    return seesNames ? report : withoutMailboxNames(report);
  }

  /** The progress of the drain. */
  async drainStatus(call: CallInfo): Promise<DrainStatus> {
    await this.#authorize(call, 'drain');
    return this.#options.target.drain.status();
  }

  /** Starts or cancels the drain, as `read` says. */
  setDraining(call: CallInfo, read: ReadInput<boolean>): Promise<DrainStatus> {
    const { drain } = this.#options.target;
    return this.#command(call, 'drain', async () => {
      await ((await read()) ? drain.start() : drain.cancel());
      return drain.status();
    });
  }

  /** The pools and the placement rules. */
  async placement(call: CallInfo): Promise<PlacementDocument> {
    await this.#authorize(call, 'getPlacement');
    return this.#options.target.placement.read();
  }

  /** Replaces the placement rules. */
  setPlacement(call: CallInfo, read: ReadInput<RequestedRules>): Promise<PlacementDocument> {
    return this.#command(call, 'setPlacement', async () =>
      this.#options.target.placement.change(await read()),
    );
  }

  /** The current log level. */
  async logLevel(call: CallInfo): Promise<LogLevel> {
    await this.#authorize(call, 'logLevel');
    return this.#options.threshold.level;
  }

  /** Changes the log level until the process ends. */
  setLogLevel(call: CallInfo, read: ReadInput<LogLevel>): Promise<LogLevel> {
    const { threshold, logger } = this.#options;
    return this.#command(call, 'logLevel', async () => {
      const to = await read();
      const from = threshold.level;
      threshold.level = to;
      logger.warn({ from, to }, 'log level changed');
      return to;
    });
  }

  async #command<T>(call: CallInfo, operation: Operation, run: () => Promise<T>): Promise<T> {
    const caller = await this.#authorize(call, operation);
    return caller.audited(operation, call.action, run);
  }

  async #authorize(call: CallInfo, operation: Operation): Promise<Caller> {
    const caller = await promised<Caller>((done) => this.#options.access.authenticate(call, done));
    caller.require({ verb: 'admin', resource: operation }, '');
    return caller;
  }
}

/** The dependencies of an {@link OpsApi}. */
export interface OpsOptions {
  readonly target: OpsTarget;
  readonly access: AccessControl;
  /** Whether metrics and capacity can be read without credentials. */
  readonly publicMetrics: boolean;
  readonly threshold: LogThreshold;
  readonly logger: Logger;
}

/** Reads the input of a change. Called only after authorization, so that no other caller's input is buffered. */
type ReadInput<T> = () => Promise<T>;

/** The name of an operation in the policy and the audit log. */
type Operation = 'metrics' | 'drain' | 'getPlacement' | 'setPlacement' | 'logLevel';
