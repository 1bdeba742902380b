import { mkdtempSync, readdirSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect, test } from '@jest/globals';
import { copyIntoLayer } from '../../support/kube/oci.ts';

test('a folder is copied into a layer unchanged, even after hard-linking has failed halfway', () => {
  const layer = mkdtempSync(join(tmpdir(), 'agenthub-layer-'));
  const from = mkdtempSync(join(tmpdir(), 'agenthub-module-'));
  try {
    writeFileSync(join(from, 'package.json'), '{}');
    // Hard links fail across file systems, but only after their folders have been created.
    for (const _ of ['half', 'whole']) copyIntoLayer(layer, { '/app/module': from });
    expect(readdirSync(join(layer, 'app/module'))).toEqual(['package.json']);
  } finally {
    for (const folder of [layer, from]) rmSync(folder, { recursive: true });
  }
});
