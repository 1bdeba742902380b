import { expect, test } from '@jest/globals';
import { KubeFaults } from '../../support/operator/kube-faults.ts';

test('each planned fault happens once, whichever request comes first', async () => {
  const proxy = await KubeFaults.start('https://127.0.0.1:1');
  proxy.plan = () => ({ kind: 'refuse', status: 404 });
  proxy.next(({ path }) => path === '/a', { kind: 'refuse', status: 500 });
  proxy.next(({ path }) => path === '/b', { kind: 'refuse', status: 503 });
  const statuses: number[] = [];
  for (const path of ['/a', '/b', '/a', '/b']) statuses.push((await fetch(proxy.url + path)).status);
  expect(statuses).toEqual([500, 503, 404, 404]);
  await proxy.close();
});
