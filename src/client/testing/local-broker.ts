import { checkList, checkOptionNames, optionNames, text } from '../base/checks.ts';
import { BrokerProcess } from './broker-process.ts';

/** Options of {@link startBroker}. */
export interface BrokerOptions {
  /** The folder in which the broker stores its tasks. Default: none, so that they stay in memory. */
  readonly dataDir?: string | undefined;
  /** Further flags of `agenthub serve`, such as `['--delivery-backoff-initial-ms', '1ms']`. */
  readonly flags?: readonly string[] | undefined;
}

/** A broker in a child process. Disposing of it calls {@link stop}. */
export interface LocalBroker extends AsyncDisposable {
  /** The `host:port` that clients connect to. */
  readonly address: string;
  /** The base URL of the console and the HTTP API, without a final slash. */
  readonly url: string;
  /** How durable an acknowledged task is, such as `memory`. */
  readonly durability: string;
  /** Rejects with the broker's last messages if the broker ends before it is stopped. */
  readonly failed: Promise<never>;
  /** Stops the broker, and waits for its end. Rejects with its last messages if it has failed. */
  stop(): Promise<void>;
}

const OPTIONS = optionNames<BrokerOptions>({ dataDir: true, flags: true });
const DEFAULT_FLAGS = ['--port=0', '--http-port=0', '--log-level=warn', '--stop-deadline-ms=0'];
const LOOPBACK_FLAGS = ['--grpc-host=127.0.0.1', '--http-host=127.0.0.1', '--http-private-host=127.0.0.1'];

/**
 * Starts a broker on free ports of the loopback interface. The broker also stops if this process is killed.
 *
 * The broker is the command in `AGENTHUB_COMMAND`, else that of the package `agenthub`, else `agenthub` on the PATH.
 * Other `AGENTHUB_*` variables don't reach it.
 *
 * @throws HubError `precondition` if no broker is installed, or `unavailable` with the broker's own message.
 */
export async function startBroker(options: BrokerOptions = {}): Promise<LocalBroker> {
  checkOptionNames(options, OPTIONS);
  const { dataDir, flags = [] } = options;
  checkList(flags, 'flags', 'strings');
  const storage =
    dataDir === undefined
      ? ['--data-log=memory']
      : ['--data-log=file', `--data-dir=${text(dataDir, 'dataDir')}`];
  // eslint-disable-next-line no-restricted-properties -- `startBroker` is the composition root of this module
  const { env } = process;
  // The last occurrence of a flag wins.
  const broker = new BrokerProcess([...storage, ...DEFAULT_FLAGS, ...flags, ...LOOPBACK_FLAGS], env);
  const { grpc, http, durability } = await broker.ready();
  const stop = (): Promise<void> => broker.stop();
  return {
    address: grpc,
    url: `http://${http}`,
    durability,
    failed: broker.failed,
    stop,
    [Symbol.asyncDispose]: stop,
  };
}
