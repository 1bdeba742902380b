import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, test } from '@jest/globals';
import { parse } from 'yaml';
import { brokerClusterCrd } from '../../../operator/api/crd.ts';
import type { KubeObject } from '../../../operator/api/object.ts';
import { CrdInstaller, keepDefinition } from '../../../operator/controller/crd-installer.ts';
import type { KubeClient } from '../../../operator/kube/client.ts';
import { silent } from '../../../src/std/logger.ts';
import { VirtualClock } from '../../support/clock.ts';
import { KubeApiServer } from '../../support/kube-apiserver.ts';
import { kubeClient } from '../../support/kube-client.ts';
import { CUSTOM_RESOURCE_DEFINITION } from '../../support/kube-objects.ts';
import { ScriptedKube } from '../../support/scripted-kube.ts';

let server: KubeApiServer;
let kube: KubeClient;

beforeAll(async () => {
  server = await KubeApiServer.start();
  kube = kubeClient(server.kubeconfig());
}, 90_000);

afterAll(async () => {
  kube?.close();
  await server?.remove();
});

/** The definition of a chart that knows a field less, or more. */
function otherVersion(words: string): KubeObject {
  const { spec, ...rest } = structuredClone(brokerClusterCrd()) as KubeObject & {
    spec: { versions: { schema: { openAPIV3Schema: { description: string } } }[] };
  };
  spec.versions[0]!.schema.openAPIV3Schema.description = words;
  return { ...rest, spec };
}

/** Makes definitions as Helm does when it installs a chart. */
const install = (definition: KubeObject): Promise<KubeObject> =>
  kube.apply(CUSTOM_RESOURCE_DEFINITION, definition, { manager: 'helm', force: false });

test('a chart is installed again, or beside another one, though an operator has changed the definition', async () => {
  await install(otherVersion('of a chart before'));
  await keepDefinition(kube, silent);
  await expect(install(otherVersion('of a chart to come'))).resolves.toMatchObject({
    kind: 'CustomResourceDefinition',
  });
});

test('a definition that somebody has replaced by an older one is put right', async () => {
  await keepDefinition(kube, silent);
  const type = CUSTOM_RESOURCE_DEFINITION;
  const { metadata, spec } = otherVersion('of a chart before');
  await kube.patch(type, metadata, { spec });
  await keepDefinition(kube, silent);
  expect(JSON.stringify((await kube.get(type, metadata)).spec)).not.toContain('of a chart before');
});

test('a definition that could not be updated is tried again until it can, or another operator leads', async () => {
  const [clock, scripted] = [new VirtualClock(), new ScriptedKube()];
  const keeper = new CrdInstaller(scripted, clock, silent);
  const first = keeper.start();
  await scripted.take('get').fail(new Error('down'));
  await first;
  clock.advance(60_000);
  await scripted.take('get').fail(new Error('down'));
  keeper.stop();
  clock.advance(600_000);
  expect(scripted.calls).toEqual([]);
});

test('an operator that was rolled back leaves the definition of the later one: its fields may be in use', async () => {
  const name = { name: otherVersion('').metadata.name };
  const later = otherVersion('of a later version');
  const annotations = { 'agenthub.io/version': '0.10.0' };
  await kube.apply(CUSTOM_RESOURCE_DEFINITION, { ...later, metadata: { ...later.metadata, annotations } });
  const words = async (): Promise<string> =>
    JSON.stringify((await kube.get(CUSTOM_RESOURCE_DEFINITION, name)).spec);
  await keepDefinition(kube, silent, '0.9.0');
  expect(await words()).toContain('of a later version');
  await keepDefinition(kube, silent, '0.11.0');
  expect(await words()).not.toContain('of a later version');
});

test('the definition in the chart is the same for readers of YAML 1.1, as kubectl and Helm are', () => {
  const file = join(import.meta.dirname, '../../../charts/agenthub/crds/brokerclusters.agenthub.io.yaml');
  expect(parse(readFileSync(file, 'utf8'), { version: '1.1' })).toEqual(brokerClusterCrd());
});
