import { KubeClient } from '../../../operator/kube/client.ts';
import { loadKubeConfig } from '../../../operator/kube/connection.ts';
import { silent } from '../../../src/std/logger.ts';
import { systemClock } from '../../../src/std/system.ts';

/** Creates the operator's API client from a kubeconfig file. */
export function kubeClient(kubeconfig: string, timeoutMs = 30_000): KubeClient {
  return new KubeClient({
    config: loadKubeConfig(kubeconfig),
    clock: systemClock,
    logger: silent,
    timeoutMs,
  });
}
