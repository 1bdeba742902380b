/** The short form of test/e2e/import.test.ts. */
import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, test } from '@jest/globals';
import { PermanentError } from '../../../src/client/index.ts';
import { TOKENS } from '../../support/access/namespace-isolation.ts';
import { held, importSite, move } from '../../support/brokers/import-site.ts';
import { until } from '../../support/inbox.ts';

const { ACME, NOBODY } = TOKENS;
const HOUR = 3_600_000;
const bytes = Uint8Array.from({ length: 256 }, (_, byte) => byte);
const { dir, inFolder, onNats, serve, hubOf } = importSite();

test('tasks, results and dead letters are imported unchanged from a folder to NATS, and back', async () => {
  const old = await serve(inFolder('old', 4));
  for (const token of [ACME, NOBODY]) {
    const planner = await hubOf(old.grpc, 'planner', token);
    const worker = await hubOf(old.grpc, 'worker', token);
    const common = { headers: { tenant: 'é', model: 'x' }, contextId: 'talk', payload: bytes };
    await planner.publishBatch([
      ...Array.from({ length: 50 }, (_, index) => ({
        to: `agent-${index % 7}`,
        id: `plain-${index}`,
        ...common,
      })),
      {
        capability: 'ocr',
        id: 'urgent',
        priority: 'urgent',
        maxAttempts: 9,
        backoffMs: 10,
        maxRunMs: 5000,
        serialKey: 'scan',
        ifBusy: 'reject',
        fairnessKey: 'acme',
        fairnessWeight: 3,
        ...common,
      },
      {
        to: 'idle',
        id: 'later',
        delay: HOUR,
        deadline: Date.now() + 2 * HOUR,
        requester: 'somebody',
        ...common,
      },
      { to: 'idle', id: 'daily', repeat: { cron: '59 23 * * *', timeZone: 'Asia/Tokyo' }, ...common },
      { to: 'flaky', id: 'tried', backoffMs: HOUR },
      { to: 'poor', id: 'given-up' },
      { to: 'clerk', id: 'answered', requester: 'reader', keepResult: true },
    ]);
    await worker.work('flaky', () => Promise.reject(new Error('not now')));
    await worker.work('poor', () => Promise.reject(new PermanentError('never')));
    await worker.work('clerk', () => bytes);
    const ends = async (mailbox: string, id: string, states: readonly string[]): Promise<void> =>
      until(async () => states.includes((await planner.getTask({ mailbox, id }))?.state ?? ''));
    await ends('flaky', 'tried', ['delayed']);
    await ends('poor', 'given-up', ['dead']);
    await ends('clerk', 'answered', ['succeeded']);
  }
  const before = await held(old);
  expect(before.length).toBeGreaterThan(100);
  await old.end('SIGTERM');

  const cluster = await serve([...onNats('new', 8), ...inFolder('old', 8)]);
  // A JetStream broker that finds a file log in its data folder suggests the import.
  await until(() => cluster.stderr.includes('agenthub import'));
  const moved = { tasks: 108, results: 6, deadLetters: 2, left: 0 };
  expect(await move(inFolder('old', 4), cluster)).toEqual(moved);
  expect(await held(cluster)).toEqual(before);
  expect(await move(inFolder('old', 4), cluster)).toEqual({ tasks: 0, results: 0, deadLetters: 0, left: 0 });
  await cluster.end('SIGTERM');

  const again = await serve(inFolder('old', 4));
  const ofOtherNats = JSON.stringify({ id: 'other', marks: {} });
  writeFileSync(join(dir, 'nats-new.json'), ofOtherNats);
  expect(await move(['--data-dir', dir, ...onNats('new', 8)], again)).toEqual(moved);
  expect(readFileSync(join(dir, 'nats-new.json'), 'utf8')).toBe(ofOtherNats);
  expect(await held(again)).toEqual(before);
  for (const token of [ACME, NOBODY]) {
    const reader = await hubOf(again.grpc, 'reader', token);
    for await (const result of reader.results()) {
      expect(result).toMatchObject({ taskId: 'answered', executor: 'worker', payload: Buffer.from(bytes) });
      break;
    }
    const kept = await reader.request({ to: 'clerk', id: 'answered', keepResult: true });
    expect(kept).toMatchObject({ executor: 'worker', payload: Buffer.from(bytes) });
  }
}, 180_000);
