import { mkdtempSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import type { Version } from '../../release/versions.ts';
import { CURRENT, RELEASES } from '../../release/versions.ts';
import { freePort } from '../../support/nats/server.ts';
import { COMPILED } from '../../support/brokers/serve.ts';
import { Daemon } from '../compare/daemon.ts';
import { median, short, spread } from '../figures.ts';
import type { Span } from '../load/meter.ts';
import { agents, standardShape } from '../load/shapes.ts';
import { withNats } from '../nats.ts';
import type { Report } from '../report.ts';
import { timing } from '../report.ts';
import type { Rig } from '../rig.ts';

const RELEASE = RELEASES.at(-1)!;
const READY_TIMEOUT_MS = 30_000;

const TEXT = `
This checkout and ${RELEASE.name} run as \`agenthub serve\`, each with its own dependencies and the Node options of its own
launcher. Both get the load of [session throughput](native.md) from the same client code: batches of 100 tasks of 150 bytes
to 16 mailboxes, counted when their completion is acknowledged. The file log syncs every commit. JetStream is one server
with file storage and \`sync_interval: 1s\`. The history is off in both; [its overhead](history.md) is measured separately.

The versions run back to back in new processes, and their order alternates from turn to turn. A ratio is the median of the
ratios within each turn.
`;

/** Tasks per second of both versions in one turn. */
interface Round {
  readonly current: number;
  readonly release: number;
}

type Flags = Readonly<Record<string, string>>;

/** Compares the session throughput of this checkout with that of the latest release. */
export async function release(rig: Rig): Promise<Report> {
  const turns = rig.quick ? 1 : 5;
  const span = rig.quick ? { warmMs: 500, measureMs: 1000 } : { warmMs: 3000, measureMs: 2500 };
  const logs: Readonly<Record<string, (version: Version) => Promise<number>>> = {
    'file log': (version) => throughput(rig, version, span, { 'data-sync': 'always' }),
    JetStream: (version) =>
      withNats(({ url }) => throughput(rig, version, span, { 'data-log': 'jetstream', 'nats-servers': url })),
  };
  const results = new Map<string, Round[]>();
  for (let turn = 1; turn <= turns; turn++) {
    for (const [log, measure] of Object.entries(logs)) {
      if (!log.includes(rig.match)) continue;
      const rates = new Map<Version, number>();
      for (const version of turn % 2 === 1 ? [CURRENT, RELEASE] : [RELEASE, CURRENT]) {
        rig.showProgress(`turn ${turn} of ${turns}: ${log}, ${version.name}`);
        rates.set(version, await measure(version));
      }
      const pair = { current: rates.get(CURRENT)!, release: rates.get(RELEASE)! };
      results.set(log, [...(results.get(log) ?? []), pair]);
    }
  }
  const ratios = (pairs: readonly Round[]): number[] =>
    pairs.map(({ current, release }) => current / release);
  return {
    text: TEXT + timing(turns, span),
    results: [...results].map(([log, pairs]) => ({
      name: `Session throughput relative to ${RELEASE.name}, ${log}`,
      value: `${median(ratios(pairs)).toFixed(2)} ×`,
    })),
    tables: [
      {
        title: 'Tasks per second',
        columns: ['log', CURRENT.name, RELEASE.name, 'ratio', 'range of the ratio'],
        rows: [...results].map(([log, pairs]) => [
          log,
          short(median(pairs.map(({ current }) => current))),
          short(median(pairs.map(({ release }) => release))),
          median(ratios(pairs)).toFixed(2),
          spread(ratios(pairs)),
        ]),
      },
    ],
    charts: [],
    raw: Object.fromEntries(results),
  };
}

/** Starts a broker of that version, saturates it, and returns the tasks per second. */
async function throughput(rig: Rig, version: Version, span: Span, flags: Flags): Promise<number> {
  const [port, httpPort] = [await freePort(), await freePort()];
  const dir = mkdtempSync(join(rig.folder, 'release-'));
  const all = {
    ...flags,
    'history-enabled': false,
    'data-dir': dir,
    'grpc-port': port,
    'http-port': httpPort,
  };
  const args = Object.entries(all).map(([name, value]) => `--${name}=${value}`);
  const broker = new Daemon({
    name: version.name,
    command: process.execPath,
    args: [...nodeOptionsOf(version), version.cli, 'serve', ...args],
    env: { NODE_COMPILE_CACHE: COMPILED },
    port,
    dir,
  });
  try {
    await broker.start();
    await untilReady(httpPort);
    const load = { ...standardShape(agents(16)), ...span, port, outstanding: 128 };
    const { tasks, ms } = await rig.load((child) => child.call('nativeLoad', load));
    return (tasks / ms) * 1000;
  } finally {
    await broker.kill();
    rmSync(dir, { recursive: true, force: true });
  }
}

/** The options that the version's launcher passes to Node. A release is extracted without the Node that its launcher needs. */
function nodeOptionsOf(version: Version): string[] {
  const [command = ''] = /^exec .*$/m.exec(version.read('agenthub')) ?? [];
  return command.match(/--[\w=-]+/g) ?? [];
}

async function untilReady(httpPort: number): Promise<void> {
  const signal = AbortSignal.timeout(READY_TIMEOUT_MS);
  for (;;) {
    const response = await fetch(`http://127.0.0.1:${httpPort}/readyz`, { signal }).catch(() => undefined);
    if (response?.ok) return;
    await sleep(20, undefined, { signal });
  }
}
