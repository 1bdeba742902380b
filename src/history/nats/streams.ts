import type { JetStreamClient, JetStreamManager, NatsConnection } from 'nats';
import type { NatsAccess } from '../../nats/connection.ts';
import { connectNats, watchConnection } from '../../nats/connection.ts';
import { fromNatsError } from '../../nats/errors.ts';
import { checkMayPublish, findStream } from '../../nats/requests.ts';
import { HubError, toHubError } from '../../std/errors.ts';
import type { HistoryNames } from './names.ts';
import { historyNames } from './names.ts';
import type { HistoryPlan } from './provision.ts';
import { existingStreamBytes, provisionHistory } from './provision.ts';
import { remedyFor } from './refusals.ts';

/** Options of {@link HistoryStreams}. */
export interface HistoryStreamsOptions extends HistoryPlan, NatsAccess {
  /** The name under which NATS shows the connection. */
  readonly name: string;
}

/** A connection on which both streams are known to exist. */
export interface OpenStreams {
  readonly nats: NatsConnection;
  readonly js: JetStreamClient;
  readonly jsm: JetStreamManager;
  /** The size limit of each stream, in bytes. */
  readonly streamBytes: number;
}

/** The timeout of each request to JetStream, in milliseconds. */
const REQUEST_MS = 3000;

/**
 * A broker's access to the streams of the history, on a connection of its own, so that large records never delay the
 * log. The connection and the streams are opened on demand, and the streams are looked up again after any failure.
 */
export class HistoryStreams {
  readonly names: HistoryNames;
  private readonly options: HistoryStreamsOptions;
  private nats: NatsConnection | undefined;
  private opening: Promise<OpenStreams> | undefined;
  private isProvisioned = false;
  private isLost = false;
  private isClosed = false;

  constructor(options: HistoryStreamsOptions) {
    this.options = options;
    this.names = historyNames(options.prefix);
  }

  /**
   * Connects, and finds or creates the streams.
   *
   * @throws HubError with the cause; {@link remedyFor} tells whether the cause is permanent.
   */
  async open(): Promise<OpenStreams> {
    if (this.isLost || this.isClosed) throw notConnected();
    this.opening ??= this.prepare().catch((error: unknown) => {
      this.opening = undefined;
      throw fromNatsError(error, 'opening the history');
    });
    return await this.opening;
  }

  /** Runs an operation on the streams. @throws HubError `unavailable` after any failure. */
  async use<T>(action: string, operation: (streams: OpenStreams) => Promise<T>): Promise<T> {
    try {
      const streams = await this.open();
      return await operation(streams).catch((error: unknown) => {
        // The stream may have been deleted.
        this.opening = undefined;
        throw error;
      });
    } catch (cause) {
      const { message } = fromNatsError(cause, action);
      throw new HubError('unavailable', message, { retryAfterMs: 1000, cause });
    }
  }

  /** Closes the connection, which fails all operations in progress. */
  async close(): Promise<void> {
    this.isClosed = true;
    await this.nats?.close();
  }

  private async prepare(): Promise<OpenStreams> {
    const nats = (this.nats ??= await this.connect());
    const jsm = await nats.jetstreamManager({ checkAPI: false, timeout: REQUEST_MS });
    // The settings are applied only once, so that a running broker never reverts those of a newer one.
    const existing = this.isProvisioned ? await existingStreamBytes(jsm, this.options.prefix) : undefined;
    const streamBytes = existing ?? (await this.provision(nats, jsm));
    this.isProvisioned = true;
    return { nats, jsm, js: nats.jetstream({ timeout: REQUEST_MS }), streamBytes };
  }

  private async connect(): Promise<NatsConnection> {
    const nats = await connectNats(this.options, `${this.options.name} (history)`, 'history');
    if (this.isClosed) {
      await nats.close();
      throw notConnected();
    }
    void watchConnection(nats, {
      lost: () => (this.isLost = true),
      restored: () => (this.isLost = false),
    });
    return nats;
  }

  private async provision(nats: NatsConnection, jsm: JetStreamManager): Promise<number> {
    const { options, names } = this;
    await checkPermissions(nats, names);
    try {
      return await provisionHistory(jsm, options);
    } catch (error) {
      const fault = fromNatsError(error, 'opening the history');
      const bytes = remedyFor(fault, names) && (await existingStreamBytes(jsm, options.prefix));
      if (!bytes) throw fault;
      options.logger.warn({ error: fault.message }, 'the streams of the history keep their former settings');
      return bytes;
    }
  }
}

/**
 * Whether NATS has a stream of the history that this user may see. Creates nothing.
 *
 * @throws HubError if NATS does not answer.
 */
export async function hasStreams(options: HistoryStreamsOptions): Promise<boolean> {
  const { recordsStream, summariesStream } = historyNames(options.prefix);
  const nats = await connectNats({ ...options, metrics: undefined }, `${options.name} (history)`, 'history');
  try {
    const jsm = await nats.jetstreamManager({ checkAPI: false, timeout: REQUEST_MS });
    return ((await findStream(jsm, recordsStream)) ?? (await findStream(jsm, summariesStream))) !== undefined;
  } catch (error) {
    if (toHubError(error).code === 'permission') return false;
    throw error;
  } finally {
    await nats.close();
  }
}

/**
 * Tries the subjects that opening the streams does not always use, with requests that JetStream rejects.
 *
 * @throws HubError `permission` if the user may not publish to one of them.
 */
async function checkPermissions(nats: NatsConnection, names: HistoryNames): Promise<void> {
  const subjects = [
    `$JS.API.STREAM.UPDATE.${names.recordsStream}`,
    `$JS.API.STREAM.UPDATE.${names.summariesStream}`,
    `$JS.API.STREAM.MSG.GET.${names.recordsStream}`,
    `${names.records}.probe`,
    names.summaries,
  ];
  const request = { action: 'publishing to', timeout: REQUEST_MS, body: '{}' };
  await Promise.all(subjects.map((subject) => checkMayPublish(nats, subject, request)));
}

function notConnected(): HubError {
  return new HubError('unavailable', 'the history has no connection to NATS; try again', {
    retryAfterMs: 1000,
  });
}
