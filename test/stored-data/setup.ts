/** What must be the same when a recording is made and when it is opened. */
import { FeatureData } from '../release/feature-data.ts';
import { poll } from '../release/polling.ts';
import type { BrokerProcess } from '../release/sandbox.ts';
import { Sandbox } from '../release/sandbox.ts';
import { logFlags } from '../release/stored-data.ts';
import type { Version } from '../release/versions.ts';
import { shiftClock } from './clock/shift.ts';

/** The broker's data folder, in the sandbox and in a recording. */
export const DATA = 'data';
/** The backup, in the sandbox and in a recording. */
export const BACKUP = 'hub.backup';

/** Stored webhooks have this port in their URLs. It is below the ephemeral ports and those of `freePort`. */
const WEBHOOK_PORT = 9_473;

/** A sandbox at another time. Disposal also resets the clock of this process. */
export interface Setup extends AsyncDisposable {
  readonly sandbox: Sandbox;
  readonly data: FeatureData;
  /** Starts a broker on {@link DATA}. */
  serve(): Promise<BrokerProcess>;
}

/** Sets the clocks of this process and of the sandbox's brokers to `nowMs`, from which they continue. */
export async function setUp(version: Version, level: number, nowMs: number): Promise<Setup> {
  await using cleanup = new AsyncDisposableStack();
  const data = cleanup.use(await openFeatureData(version));
  const offsetMs = nowMs - Date.now();
  cleanup.use(shiftClock(offsetMs));
  const clock = new URL('clock/main.ts', import.meta.url).href;
  const sandbox = cleanup.use(
    new Sandbox({ NODE_OPTIONS: `--import=${clock}`, CLOCK_OFFSET_MS: `${offsetMs}` }),
  );
  const flags = [
    ...(await logFlags(sandbox, 'file')),
    // The default name is that of the host.
    ...['--service-name', 'broker', '--data-dir', DATA, '--session-grace-ms', '1s'],
    ...(level >= 3 ? data.flags : []),
  ];
  return Object.assign(cleanup.move(), { sandbox, data, serve: () => sandbox.serve(version.cli, ...flags) });
}

/** Waits for the port if the tests of another checkout have it. */
async function openFeatureData(version: Version): Promise<FeatureData> {
  let data: FeatureData | undefined;
  const deadline = performance.now() + 120_000;
  await poll(async () => {
    data = await FeatureData.open(version, WEBHOOK_PORT).catch((cause: NodeJS.ErrnoException) => {
      if (cause.code !== 'EADDRINUSE') throw cause;
      if (performance.now() < deadline) return undefined;
      throw new Error(`the recorded webhooks need port ${WEBHOOK_PORT}; stop the program that has it`, {
        cause,
      });
    });
    return data !== undefined;
  });
  return data!;
}
