import { execFileSync } from 'node:child_process';
import { readFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { afterAll, beforeAll, expect, test } from '@jest/globals';
import { parse } from 'yaml';
import { brokerClusterCrd } from '../../../operator/api/crd.ts';
import type { KubeObject } from '../../../operator/api/object.ts';
import { CrdInstaller, updateCrd } from '../../../operator/controller/crd-installer.ts';
import type { KubeClient } from '../../../operator/kube/client.ts';
import { silent } from '../../../src/std/logger.ts';
import { VirtualClock } from '../../support/clock.ts';
import { KubeApiServer } from '../../support/operator/kube-apiserver.ts';
import { kubeClient } from '../../support/operator/kube-client.ts';
import { CUSTOM_RESOURCE_DEFINITION } from '../../support/operator/kube-objects.ts';
import { ScriptedKube } from '../../support/operator/scripted-kube.ts';

const ROOT = join(import.meta.dirname, '../../..');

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

/** The CRD of another chart version. */
function otherVersion(words: string): KubeObject {
  const { spec, ...rest } = structuredClone(brokerClusterCrd()) as KubeObject & {
    spec: { versions: { schema: { openAPIV3Schema: { description: string } } }[] };
  };
  spec.versions[0]!.schema.openAPIV3Schema.description = words;
  return { ...rest, spec };
}

/** Creates the CRD as `helm install` does. */
const install = (definition: KubeObject): Promise<KubeObject> =>
  kube.apply(CUSTOM_RESOURCE_DEFINITION, definition, { manager: 'helm', force: false });

test('Helm can install the chart again after the operator has updated the CRD', async () => {
  await install(otherVersion('of a chart before'));
  await updateCrd(kube, silent);
  await expect(install(otherVersion('of a chart to come'))).resolves.toMatchObject({
    kind: 'CustomResourceDefinition',
  });
});

test('a CRD that was replaced by an older one is upgraded', async () => {
  await updateCrd(kube, silent);
  const type = CUSTOM_RESOURCE_DEFINITION;
  const { metadata, spec } = otherVersion('of a chart before');
  await kube.patch(type, metadata, { spec });
  await updateCrd(kube, silent);
  expect(JSON.stringify((await kube.get(type, metadata)).spec)).not.toContain('of a chart before');
});

function kubectl(args: string[], input = ''): void {
  const KUBECONFIG = server.kubeconfig();
  const env = { KUBECONFIG, HOME: dirname(KUBECONFIG) };
  execFileSync(join(ROOT, '.tools/bin/kubectl'), args, { cwd: ROOT, env, input });
}

function applyAsDocumented(): void {
  const page = readFileSync(join(ROOT, 'docs/operating/upgrading.md'), 'utf8');
  kubectl(/^kubectl (apply .*crds)$/m.exec(page)![1]!.split(' '));
}

test.each<[string, () => unknown]>([
  ["the manual's command", applyAsDocumented],
  ['the operator', () => updateCrd(kube, silent)],
])('%s upgrades a CRD that Helm 3 has created', async (_, upgrade) => {
  const old = otherVersion('of a chart before');
  kubectl(['delete', 'crd', old.metadata.name, '--ignore-not-found']);
  // Helm 3 does not apply, so it counts as another manager of the same name.
  kubectl(['create', '--field-manager=helm', '--validate=false', '-f', '-'], JSON.stringify(old));
  await upgrade();
  const { spec } = await kube.get(CUSTOM_RESOURCE_DEFINITION, old.metadata);
  expect(JSON.stringify(spec)).not.toContain('of a chart before');
});

test('a failed CRD update is retried until it succeeds or leadership ends', async () => {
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

test('a rolled-back operator keeps the later CRD, whose fields may be in use', async () => {
  const name = { name: otherVersion('').metadata.name };
  const later = otherVersion('of a later version');
  const annotations = { 'agenthub.io/version': '0.10.0' };
  await kube.apply(CUSTOM_RESOURCE_DEFINITION, { ...later, metadata: { ...later.metadata, annotations } });
  const words = async (): Promise<string> =>
    JSON.stringify((await kube.get(CUSTOM_RESOURCE_DEFINITION, name)).spec);
  await updateCrd(kube, silent, '0.9.0');
  expect(await words()).toContain('of a later version');
  await updateCrd(kube, silent, '0.11.0');
  expect(await words()).not.toContain('of a later version');
});

test("the chart's CRD parses identically as YAML 1.1, which kubectl and Helm use", () => {
  const file = join(ROOT, 'charts/agenthub/crds/brokerclusters.agenthub.io.yaml');
  expect(parse(readFileSync(file, 'utf8'), { version: '1.1' })).toEqual(brokerClusterCrd());
});
