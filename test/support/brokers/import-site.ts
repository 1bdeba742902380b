import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, afterEach, beforeAll, expect } from '@jest/globals';
import { Caller } from '../../../src/cli/caller.ts';
import type { Hub } from '../../../src/client/index.ts';
import { connect } from '../../../src/client/index.ts';
import { systemClock } from '../../../src/std/system.ts';
import type { TaskView } from '../../../src/wire/gen/agenthub/v1/broker_pb.ts';
import { Broker } from '../../../src/wire/gen/agenthub/v1/broker_pb.ts';
import { TOKENS } from '../access/namespace-isolation.ts';
import { NatsServer } from '../nats/server.ts';
import { CliProcess, ServeProcess } from './serve.ts';

const { ACME, NOBODY, ROOT } = TOKENS;

/** The flags that locate the log of a broker. */
type LogFlags = readonly string[];

/** Gives a test file a folder and a NATS server for its brokers, and stops the brokers and clients after each test. */
export function importSite() {
  const dir = mkdtempSync(join(tmpdir(), 'agenthub-import-'));
  let nats: NatsServer;
  const running: ServeProcess[] = [];
  const hubs: Hub[] = [];

  beforeAll(async () => {
    writeFileSync(join(dir, 'tokens'), TOKENS.lines);
    nats = await NatsServer.start();
  });

  afterEach(async () => {
    await Promise.all(hubs.splice(0).map((hub) => hub.close({ graceMs: 0 })));
    await Promise.all(running.splice(0).map((broker) => broker.end('SIGKILL')));
  });

  afterAll(async () => {
    await nats.remove();
    rmSync(dir, { recursive: true, force: true });
  });

  function inFolder(name: string, shards: number): LogFlags {
    return ['--data-dir', join(dir, name), '--shards', `${shards}`];
  }

  function onNats(prefix: string, shards: number): LogFlags {
    return [
      '--data-log',
      'jetstream',
      '--nats-servers',
      nats.url,
      '--nats-stream-prefix',
      prefix,
      '--shards',
      `${shards}`,
    ];
  }

  async function serve(where: LogFlags, port = 0): Promise<ServeProcess> {
    const auth = ['--auth-tokens-file', join(dir, 'tokens'), '--auth-admin-tokens', ROOT];
    const broker = new ServeProcess(join(dir, 'unused'), [
      ...auth,
      ...where,
      ...['--grpc-port', `${port}`, '--delivery-backoff-max-ms', '1h'],
    ]);
    running.push(broker);
    return broker.ready();
  }

  async function hubOf(address: string, agent: string, token: string): Promise<Hub> {
    const hub = await connect({ address, agent, token, logger: false });
    hubs.push(hub);
    return hub;
  }

  return { dir, inFolder, onNats, serve, hubOf };
}

/** Starts `agenthub import`. */
export function importing(from: LogFlags, to: ServeProcess): CliProcess {
  return new CliProcess(['import', ...from, '--broker', to.grpc, '--token', ROOT, '-o', 'json']);
}

/** Imports the log of a stopped broker. `--shards` is omitted, because the import reads it from the log. */
export async function move(from: LogFlags, to: ServeProcess): Promise<unknown> {
  const { code, stdout, stderr } = await importing(from.slice(0, from.indexOf('--shards')), to).ended;
  expect({ code, stderr }).toEqual({ code: 0, stderr: '' });
  return JSON.parse(stdout);
}

/** All tasks of the test namespaces, without their shards, which differ between brokers. */
export async function held(broker: ServeProcess): Promise<unknown[]> {
  const found: Partial<TaskView>[] = [];
  for (const token of [ACME, NOBODY]) {
    using caller = new Caller({ address: broker.grpc, token, tls: undefined }, systemClock);
    const { tasks } = await caller.call(Broker.method.listTasks, { pageSize: 1000, includeTask: true });
    found.push(...tasks.map(({ shard: _, ...view }) => view));
  }
  return found.sort((a, b) => `${a.mailbox}/${a.id}`.localeCompare(`${b.mailbox}/${b.id}`));
}
