/**
 * The receiver of a generated value gets what its sender meant, in each run, or the value is refused for a known reason.
 * `VALUE_SEEDS=17` or `VALUE_SEEDS=100-200` selects other cases.
 */
import type { ChildProcess } from 'node:child_process';
import { spawn } from 'node:child_process';
import { join } from 'node:path';
import { afterEach, beforeAll, beforeEach, expect, test } from '@jest/globals';
import type { Hub } from '../../src/client/index.ts';
import { connect } from '../../src/client/index.ts';
import { ROOT } from '../suites.ts';
import { brokers } from '../support/brokers/broker.ts';
import { buildGoProgram } from '../support/clients/go-build.ts';
import type { Python } from '../support/clients/python.ts';
import { preparePython } from '../support/clients/python.ts';
import { IS_FULL_FORM } from '../support/full-form.ts';
import type { Case } from './values/cases.ts';
import { caseOf, KINDS } from './values/cases.ts';
import type { Route, Sdk } from './values/oracle.ts';
import { allowedRefusal, expected, isDefinite, SDKS } from './values/oracle.ts';
import type { Command, Reply } from './values/protocol.ts';
import { startPeer } from './values/typescript/peer.ts';

/** The first run compiles the Go SDK, or installs the Python SDK. */
const PREPARE_MS = 600_000;
const GO_PEER = join(ROOT, 'node_modules/.cache/values-peer');
const [first = 1, last = first] = (process.env['VALUE_SEEDS'] ?? (IS_FULL_FORM ? '1-20' : '1'))
  .split('-')
  .map(Number);
const SEEDS = Array.from({ length: last - first + 1 }, (_, index) => first + index);
const ROUTES = SDKS.flatMap((from) =>
  SDKS.flatMap((to) => (['payload', 'result'] as const).map((side): Route => ({ from, to, side }))),
);

const { start } = brokers();
let python: Python;
let hub: Hub;
let peers: ChildProcess[] = [];
let mailboxes = 0;

beforeAll(async () => {
  const source = join(import.meta.dirname, 'values/go/main.go');
  [python] = await Promise.all([preparePython(), buildGoProgram(source, GO_PEER)]);
}, PREPARE_MS);

beforeEach(async () => {
  const broker = await start({ delivery: { backoffInitialMs: '2ms' } });
  const address = `127.0.0.1:${broker.embedded.grpcPort}`;
  const stdio: ['pipe', 'ignore', 'inherit'] = ['pipe', 'ignore', 'inherit'];
  const program = join(import.meta.dirname, 'values/python/main.py');
  peers = [
    spawn(python.path, [program, address], { env: python.env, stdio }),
    spawn(GO_PEER, [address], { stdio }),
  ];
  hub = await connect({ address, logger: false });
  await startPeer(hub);
});

afterEach(async () => {
  for (const peer of peers) peer.kill('SIGKILL');
  await hub.close({ graceMs: 0 });
});

async function send(sdk: Sdk, command: Command): Promise<Reply> {
  return (await hub.request({ to: sdk, payload: JSON.stringify(command) })).json<Reply>()!;
}

/** Returns what is wrong, if anything. */
async function faultOf(given: Case, route: Route, asSubtask: boolean): Promise<string | undefined> {
  const { from, to, side } = route;
  const [caller, worker] = side === 'payload' ? [from, to] : [to, from];
  const command = { ...given, side, asSubtask, mailbox: `mailbox-${++mailboxes}` };
  const served = await send(worker, { ...command, do: 'serve' });
  const reply = served.refusal === undefined ? await send(caller, { ...command, do: 'call' }) : served;
  const { received = [], refusal } = reply;
  if (refusal !== undefined && allowedRefusal(given, route)?.test(refusal)) return undefined;
  const meant = expected(given.type, given.value, route);
  try {
    expect(received).toEqual(side === 'payload' ? [meant, received[0]] : [meant]);
    return undefined;
  } catch {
    return `${side} from ${from} to ${to}: ${JSON.stringify({ meant, ...reply })}`;
  }
}

test.each(SEEDS)(
  'the values of seed %i arrive as they were meant, or are refused',
  async (seed) => {
    const failures: object[] = [];
    for (const [index, kind] of KINDS.entries()) {
      const given = caseOf(seed, kind);
      const routes = ROUTES.filter((route) => isDefinite(given, route));
      const found = await Promise.all(routes.map((route) => faultOf(given, route, (seed + index) % 2 === 0)));
      const faults = found.filter(Boolean);
      if (faults.length > 0) failures.push({ kind, case: JSON.stringify(given), faults });
    }
    expect(failures).toEqual([]);
  },
  120_000,
);
