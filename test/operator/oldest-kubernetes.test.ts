import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, test } from '@jest/globals';

const read = (path: string): string => readFileSync(join(import.meta.dirname, '../..', path), 'utf8');

test('the manual and the chart name the oldest Kubernetes that the tests run as the minimum', () => {
  const oldest = /OLDEST_KUBERNETES_VERSION := (\d+\.\d+)\./.exec(read('tools/servers.mk'))?.[1];
  expect(read('docs/operating/kubernetes.md')).toContain(`Kubernetes ${oldest} or later`);
  expect(read('charts/agenthub/Chart.yaml')).toContain(`>=${oldest}.0`);
});
