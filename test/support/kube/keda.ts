import { join } from 'node:path';
import type { KubeCluster } from './cluster.ts';
import { kedaImage } from './optional-images.ts';

/** Where tools/keda/build.sh puts the programs and the manifests. */
const KEDA = join(import.meta.dirname, '../../../.tools/keda');

/** Installs KEDA from its own manifests, without the admission webhooks, and waits until it serves metrics. */
export async function installKeda(cluster: KubeCluster): Promise<void> {
  await cluster.loadImage(await kedaImage(KEDA));
  const manifests = (await cluster.kubectl('kustomize', join(KEDA, 'config/minimal')))
    .replaceAll(/image: \S+\/keda\S+/g, 'image: localhost/keda:1')
    .replaceAll('imagePullPolicy: Always', 'imagePullPolicy: Never');
  await cluster.exec('kubectl', ['apply', '--server-side', '--filename', '-'], { stdin: manifests });
  await cluster.kubectl(
    ...['wait', '--namespace=keda', '--for=condition=Available', '--timeout=280s'],
    ...['deployment/keda-operator', 'apiservice/v1beta1.external.metrics.k8s.io'],
  );
}
