import { Worker } from 'node:worker_threads';
import { HubError, messageOf } from '../../std/errors.ts';
import type { Logger } from '../../std/logger.ts';
import type { FromThread, Method, ToThread } from './messages.ts';
import type { StoreService } from './service.ts';
import type { StoreSettings } from './store.ts';

/** The thread's entry point, in the source or in the package. */
const MAIN = new URL(`thread-main${import.meta.url.endsWith('.ts') ? '.ts' : '.js'}`, import.meta.url);
/** The thread keeps no objects between calls, so a larger young generation would only take memory. */
const YOUNG_GENERATION_MB = 8;

/** Calls a {@link StoreService} in a worker thread. The first call starts the thread, and again after a crash. */
export class StoreThread {
  private readonly settings: StoreSettings;
  private readonly logger: Logger;
  private readonly pending = new Map<number, PromiseWithResolvers<unknown>>();
  private worker: Worker | undefined;
  private lastId = 0;
  private closed = false;

  constructor(settings: StoreSettings, logger: Logger) {
    this.settings = settings;
    this.logger = logger;
  }

  /** Calls start in the order in which they are made. */
  async call<M extends Method>(
    method: M,
    ...args: Parameters<StoreService[M]>
  ): Promise<Awaited<ReturnType<StoreService[M]>>> {
    if (this.closed) throw new HubError('unavailable', 'the history is closed');
    const id = ++this.lastId;
    this.worker ??= this.start();
    this.worker.postMessage({ id, method, args } satisfies ToThread);
    const response = Promise.withResolvers<unknown>();
    this.pending.set(id, response);
    return (await response.promise) as Awaited<ReturnType<StoreService[M]>>;
  }

  /** Finishes the pending calls, closes the database and ends the thread. */
  async close(): Promise<void> {
    const { worker } = this;
    const closing = worker === undefined || this.closed ? undefined : this.call('close');
    this.closed = true;
    await closing?.catch((error: unknown) =>
      this.logger.warn({ error: messageOf(error) }, 'the history was not closed cleanly'),
    );
    await worker?.terminate();
  }

  private start(): Worker {
    const worker = new Worker(MAIN, {
      workerData: this.settings,
      // Node.js 24 calls node:sqlite experimental.
      execArgv: ['--disable-warning=ExperimentalWarning'],
      resourceLimits: { maxYoungGenerationSizeMb: YOUNG_GENERATION_MB },
    });
    let reason = 'its thread has ended';
    worker.on('message', (message: FromThread) => this.receive(message));
    worker.on('error', (error) => (reason = `its thread has failed: ${messageOf(error)}`));
    worker.on('exit', () => {
      this.worker = undefined;
      const error = new HubError('unavailable', `the history is unavailable: ${reason}`);
      for (const { reject } of this.pending.values()) reject(error);
      this.pending.clear();
    });
    return worker;
  }

  private receive(message: FromThread): void {
    if (message.kind === 'log') return this.logger[message.level](message.fields, message.message);
    const response = this.pending.get(message.id);
    this.pending.delete(message.id);
    if (message.kind === 'result') response?.resolve(message.value);
    else response?.reject(new HubError(message.code, message.message));
  }
}
