import { execFileSync, spawnSync } from 'node:child_process';
import { mkdtempSync, readFileSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { promisify } from 'node:util';
import type { ServerDuplexStream } from '@grpc/grpc-js';
import { Server, ServerCredentials } from '@grpc/grpc-js';
import { afterAll, beforeAll, expect, test } from '@jest/globals';
import { runFleet } from '../bench/many-agents/agents.ts';
import { programOf } from '../bench/many-agents/build.ts';
import { CONTENDERS, runContender, STREAMS } from '../bench/many-agents/contenders.ts';
import type { ManyAgentsData } from '../bench/many-agents/page.ts';

const MAIN = join(import.meta.dirname, '../bench/main.ts');
const INSTALL = join(import.meta.dirname, '../../tools/compare/install.sh');
const TIMEOUT_MS = 180_000;
let out: string;

beforeAll(() => {
  out = mkdtempSync(join(tmpdir(), 'many-agents-'));
});
afterAll(() => rmSync(out, { recursive: true, force: true }));

test(
  'a quick run measures AgentHub, Redis, JetStream on one and on three servers, the bare relay and the curve',
  () => {
    execFileSync(INSTALL, ['redis']);
    const match = '^AgentHub$|Redis|JetStream|bare|curve';
    const args = [MAIN, '--only', 'many-agents', '--quick', '--match', match, '--out', out, '--folder', out];
    const { status, stderr } = spawnSync(process.execPath, args, { encoding: 'utf8' });
    expect({ status, stderr }).toMatchObject({ status: 0 });
    const { raw } = JSON.parse(readFileSync(join(out, 'many-agents.json'), 'utf8')) as {
      raw: ManyAgentsData;
    };
    expect(Object.entries(raw.runs).map(([name, [run]]) => [name, Object.keys(run!)])).toEqual([
      ['AgentHub', ['saturation', 'light', 'steady', 'slow']],
      ['Redis Streams', ['saturation', 'light', 'steady', 'slow']],
      ['JetStream', ['saturation', 'light', 'steady', 'slow']],
      ['JetStream, unflushed', ['saturation']],
      ['bare grpc-js', ['saturation', 'light', 'steady']],
      ['JetStream, three replicas', ['saturation', 'light', 'steady']],
      ['JetStream, three replicas, unreplicated consumers', ['saturation', 'light', 'steady']],
      ['JetStream, three replicas, unflushed', ['saturation']],
    ]);
    for (const figures of Object.values(raw.runs).flatMap(([run]) => Object.values(run!)))
      expect(Math.min(figures.perSecond, figures.cpuUs!, figures.rssMib, figures.p50Ms!)).toBeGreaterThan(0);
    expect(raw.runs['AgentHub']![0]!.slow!.p50Ms).toBeGreaterThanOrEqual(1000);
    expect(raw.curve.map(({ agents, offered, perSecond }) => [agents, offered, perSecond > 0])).toEqual([
      [0, 0, false],
      [20, 0, false],
      [20, 100, true],
      [20, 'saturation', true],
      [80, 0, false],
    ]);
    expect(readFileSync(join(out, 'many-agents.md'), 'utf8')).toMatch(
      /^\| CPU per request at saturation \| bare grpc-js \| \d/m,
    );
  },
  TIMEOUT_MS,
);

test(
  'a peer with fewer replicas than its row states fails the run',
  async () => {
    const row = CONTENDERS.find(({ name }) => name === 'JetStream, three replicas')!;
    const unreplicated = { ...row, client: { ...row.client, streams: STREAMS } };
    await expect(runContender(out, unreplicated, 2, [])).rejects.toThrow(
      /expected 3 replicas of the stream agents-0, but found \[n\d\]/,
    );
  },
  TIMEOUT_MS,
);

test(
  'an answer from the wrong agent fails the run',
  async () => {
    const relay = new Server();
    const unchanged = (bytes: Buffer) => bytes;
    const returnToSender = (stream: ServerDuplexStream<Buffer, Buffer>) =>
      stream.on('data', (frame: Buffer) => stream.write(frame));
    relay.register('/bare.Relay/Open', returnToSender, unchanged, unchanged, 'bidi');
    const port = await promisify(relay.bindAsync.bind(relay))(
      '127.0.0.1:0',
      ServerCredentials.createInsecure(),
    );
    try {
      const fleet = { system: 'bare', addresses: [`127.0.0.1:${port}`], agents: 2, loads: {} } as const;
      const run = runFleet(await programOf(out), fleet, { cpuUs: () => 0, rssMib: () => 0 });
      await expect(run).rejects.toThrow(/to agent-\d got a wrong answer/);
    } finally {
      relay.forceShutdown();
    }
  },
  TIMEOUT_MS,
);
