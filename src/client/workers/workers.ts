import { hostname } from 'node:os';
import { BoundedCache } from '../../std/collections/bounded-cache.ts';
import { HubError } from '../../std/errors.ts';
import { checkHandler, checkOptionNames, name, optionNames } from '../base/checks.ts';
import type { TaskEvent } from '../events/watcher.ts';
import { Watcher } from '../events/watcher.ts';
import type { Mailbox } from '../tasks/mailboxes.ts';
import { nameOf, taskMailboxName, typesOf } from '../tasks/mailboxes.ts';
import type { ReceivedTask } from '../tasks/messages.ts';
import { GENERATED_NAME_PREFIX } from '../publishing/request.ts';
import { cardOf } from '../queries/card.ts';
import type { RegistryClient } from '../queries/registry.ts';
import { handlerOptionsOf } from '../steps/handler-options.ts';
import type { Schema } from '../values/schema.ts';
import type { BatchHandler } from './batch-worker.ts';
import { BatchWorker } from './batch-worker.ts';
import { Listener } from './listener.ts';
import type { TypedHandler } from './typed-handler.ts';
import { withValidation } from './typed-handler.ts';
import type { Handler, TaskWorkerOptions, Worker, WorkOptions } from './worker.ts';
import { sizesOf, TaskWorker, WORK_OPTION_NAMES } from './worker.ts';

/** Options of `Hub.workBatch`. */
export interface BatchOptions extends Pick<WorkOptions, 'window' | 'types' | 'agent'> {
  /** Whether the handler reads uploaded payloads. Default: false, so their tasks fail permanently. */
  readonly largePayloads?: boolean | undefined;
}

/** Options of `Hub.listen`. */
export interface ListenOptions extends Pick<WorkOptions, 'types' | 'agent'> {
  /**
   * Takes the tasks of the mailbox while it has no worker. They end as `delivered`, and their requesters get no result.
   * Needs the permission `work`. Default: false.
   */
  readonly consume?: boolean | undefined;
}

const WORK_BATCH = optionNames<BatchOptions>({ window: true, types: true, agent: true, largePayloads: true });
const LISTEN = optionNames<ListenOptions>({ types: true, agent: true, consume: true });
const WATCH = optionNames<Pick<WorkOptions, 'types'>>({ types: true });
/** How many mailboxes of closed workers are remembered. */
const MAX_FORMER_MAILBOXES = 10_000;

interface WorkersDependencies extends Omit<TaskWorkerOptions, 'concurrency' | 'prefetch' | 'hasServed'> {
  /** The default name of workers; empty: none. */
  readonly agent: string;
  readonly registry: RegistryClient;
}

/** Starts the workers, listeners and watchers of a connection, as the methods of `Hub` with the same names describe. */
export class Workers {
  private readonly deps: WorkersDependencies;
  private readonly open = new Set<Worker | BatchWorker | Watcher>();
  private readonly formerMailboxes = new BoundedCache<true>(MAX_FORMER_MAILBOXES);
  private isClosing = false;

  constructor(deps: WorkersDependencies) {
    this.deps = deps;
  }

  async work<In extends Schema, Out extends Schema>(
    mailbox: Mailbox,
    handler: NoInfer<TypedHandler<In, Out>>,
    options: WorkOptions<In, Out>,
  ): Promise<Worker> {
    checkHandler(handler);
    checkOptionNames(options, WORK_OPTION_NAMES);
    const { concurrency, window, prefetch } = sizesOf(options);
    const [types, agent, card] = [typesOf(options), this.agentFor(options), cardOf(options)];
    const validating = withValidation(handler as Handler, options);
    const worker = new TaskWorker(taskMailboxName(mailbox), validating, {
      ...this.deps,
      ...handlerOptionsOf(options, this.deps),
      concurrency,
      prefetch,
      hasServed: this.hasServed,
    });
    if (card !== undefined) await this.deps.registry.register(worker.mailbox, card);
    const isGenerated = agent === '' && options.agent !== '';
    try {
      await this.start(worker, () =>
        worker.attach(window, types, isGenerated ? this.generatedName() : agent),
      );
    } catch (error) {
      // A name needs the permission `be`, which a policy need not give to a worker.
      if (!isGenerated || !(error instanceof HubError) || error.code !== 'permission') throw error;
      return this.work(mailbox, handler, { ...options, agent: '' });
    }
    return worker;
  }

  async workBatch(mailbox: Mailbox, handler: BatchHandler, options: BatchOptions): Promise<BatchWorker> {
    checkHandler(handler);
    checkOptionNames(options, WORK_BATCH);
    const { window } = sizesOf({ window: options.window ?? 0 });
    const settings = { ...this.deps, largePayloads: options.largePayloads === true };
    const worker = new BatchWorker(this.deps.session, nameOf(mailbox), handler, settings);
    await this.start(worker, () => worker.attach(window, typesOf(options), this.agentFor(options)));
    return worker;
  }

  async listen(
    mailbox: Mailbox,
    handler: (task: ReceivedTask) => unknown,
    options: ListenOptions,
  ): Promise<Listener> {
    checkHandler(handler);
    checkOptionNames(options, LISTEN);
    const listener = new Listener(this.deps.session, taskMailboxName(mailbox), handler, this.deps);
    await listener.attach(typesOf(options), this.agentFor(options), options.consume === true);
    return listener;
  }

  async watch(
    mailbox: Mailbox,
    handler: (event: TaskEvent) => unknown,
    options: Pick<WorkOptions, 'types'>,
  ): Promise<Watcher> {
    checkHandler(handler);
    checkOptionNames(options, WATCH);
    const { clock, logger, callMs } = this.deps;
    const types = typesOf(options);
    const watcher = new Watcher(this.deps.session, nameOf(mailbox), handler, {
      types,
      clock,
      logger,
      callMs,
    });
    await watcher.open();
    this.track(watcher);
    return watcher;
  }

  /** Refuses new workers from now on. */
  stopStarting(): void {
    this.isClosing = true;
  }

  /** Closes all workers and watchers, and resolves when their handlers have finished. */
  close(graceMs: number): Promise<unknown> {
    return Promise.all([...this.open].map((worker) => Promise.resolve(worker.close({ graceMs }))));
  }

  /** Attaches a worker. It is tracked first, because tasks and `close` may both come before the broker's confirmation. */
  private async start(worker: Worker | BatchWorker, attach: () => Promise<void>): Promise<void> {
    if (this.isClosing) throw this.deps.session.ended ?? new HubError('cancelled', 'this client is closing');
    this.track(worker);
    try {
      await Promise.race([attach(), worker.closed]);
    } catch (error) {
      this.open.delete(worker);
      throw error;
    }
    const remember = (): void => this.formerMailboxes.set(worker.mailbox, true);
    worker.closed.then(remember, remember);
  }

  private readonly hasServed = (mailbox: string): boolean =>
    this.formerMailboxes.get(mailbox) ??
    this.open.values().some((worker) => !(worker instanceof Watcher) && worker.mailbox === mailbox);

  /** Tracks a worker or a watcher until it is closed, so that `close` can close it. */
  private track(worker: Worker | BatchWorker | Watcher): void {
    this.open.add(worker);
    worker.closed.catch(() => {}).finally(() => this.open.delete(worker));
  }

  /** It has the host, so that results and the console show where a task has run. */
  private generatedName(): string {
    const host = hostname().replace(/\..*|[^\w-]/g, '');
    return `${GENERATED_NAME_PREFIX}${host.slice(0, 63)}-${this.deps.session.taskIds.token}`;
  }

  private agentFor({ agent }: Pick<WorkOptions, 'agent'>): string {
    return name(agent ?? this.deps.agent, 'agent');
  }
}
