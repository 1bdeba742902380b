import { expect, test } from '@jest/globals';
import { poll } from './polling.ts';
import type { BrokerProcess } from './sandbox.ts';
import { Sandbox, TIMEOUT_MS } from './sandbox.ts';
import { CURRENT, Version } from './versions.ts';

/** The release whose history doesn't record how much each namespace takes. */
const release = new Version('release 0.2.0', CURRENT.path('.tools/releases/0.2.0'));
const TASKS = '/v1/mailboxes/clerk/tasks';

function call(
  { http }: BrokerProcess,
  namespace: string,
  path: string,
  init: RequestInit = {},
): Promise<Response> {
  return fetch(`http://${http}${path}`, {
    ...init,
    headers: { 'agenthub-namespace': namespace, ...init.headers },
  });
}

/** Ends a retained task by cancelling it. */
async function end(broker: BrokerProcess, namespace: string, id: string, body: string): Promise<void> {
  await call(broker, namespace, TASKS, { method: 'POST', body, headers: { 'idempotency-key': id } });
  await call(broker, namespace, `${TASKS}/${id}/cancel`, { method: 'POST' });
}

async function search(broker: BrokerProcess, namespace: string, query: string): Promise<string[]> {
  const page = await (await call(broker, namespace, `/v1/tasks?${encodeURI(query)}`)).json();
  return (page as { tasks: { id: string }[] }).tasks.map(({ id }) => id);
}

test(
  'the history of release 0.2.0 is searched by decoded text, and survives a flood of another namespace',
  async () => {
    await using sandbox = new Sandbox();
    const flags = ['--data-dir', sandbox.dir, '--history-max-bytes', '1MiB', '--sync', 'none'];
    const flood = async (broker: BrokerProcess, from: number, count: number): Promise<void> => {
      for (let id = from; id < from + count; id++) await end(broker, 'loud', `${id}`, 'x'.repeat(16_000));
      await poll(async () => (await search(broker, 'loud', `idPrefix=${from + count - 1}`)).length > 0);
    };
    const old = await sandbox.serve(release.cli, ...flags);
    await end(old, 'quiet', 'letter', String.raw`{"name": "M\u00fcller"}`);
    await end(old, 'quiet', 'book', `${'x'.repeat(8000)} written by the release`);
    await flood(old, 100, 5);
    await old.stop('SIGTERM');

    const upgraded = await sandbox.serve(CURRENT.cli, ...flags);
    await end(upgraded, 'quiet', 'sequel', `${'x'.repeat(8000)} written after the upgrade`);
    await flood(upgraded, 200, 70);
    expect(await search(upgraded, 'quiet', 'text=written')).toEqual(['sequel', 'book']);
    expect(await search(upgraded, 'loud', 'idPrefix=10')).toEqual([]);
    expect(await search(upgraded, 'quiet', 'text=MÜLLER&ignoreCase=true')).toEqual(['letter']);
  },
  TIMEOUT_MS,
);
