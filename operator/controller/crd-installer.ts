import type { Clock, Timer } from '../../src/std/clock.ts';
import { packageVersion } from '../../src/std/files.ts';
import type { Logger } from '../../src/std/logger.ts';
import { brokerClusterCrd } from '../api/crd.ts';
import type { KubeObject } from '../api/object.ts';
import type { Kube, KubeType } from '../kube/kube.ts';

const CRD: KubeType = {
  apiVersion: 'apiextensions.k8s.io/v1',
  kind: 'CustomResourceDefinition',
  plural: 'customresourcedefinitions',
  namespaced: false,
};

/** Helm's field manager. Helm refuses to install a chart whose CRD was changed by another manager. */
const MANAGER = 'helm';

/** The annotation with the version of the operator that applied the CRD. */
const VERSION = 'agenthub.io/version';

/**
 * Updates the existing BrokerCluster CRD to this operator's version. Helm creates CRDs when it installs a chart, but
 * never upgrades them.
 *
 * Leaves the CRD of a later version unchanged, because its fields would be lost.
 *
 * @throws KubeError if the CRD can't be read or written.
 */
export async function updateCrd(kube: Kube, logger: Logger, version = ownVersion()): Promise<void> {
  const wanted = brokerClusterCrd() as KubeObject;
  const live = await kube.get(CRD, { name: wanted.metadata.name });
  const { [VERSION]: liveVersion = version } = live.metadata.annotations ?? {};
  if (liveVersion.localeCompare(version, 'en', { numeric: true }) > 0) {
    logger.warn(
      { version, definition: liveVersion },
      'the CRD is from a later version; leaving it unchanged',
    );
    return;
  }
  const metadata = { ...wanted.metadata, annotations: { [VERSION]: version } };
  await kube.apply(CRD, { ...wanted, metadata }, { manager: MANAGER });
  logger.info({ name: wanted.metadata.name }, 'updated the CRD');
}

const RETRY_MS = 60_000;

/** Updates the CRD, and retries until that succeeds or the installer is stopped. */
export class CrdInstaller {
  readonly #kube: Kube;
  readonly #clock: Clock;
  readonly #logger: Logger;
  #stopped = new AbortController();
  #retryTimer: Timer | undefined;

  constructor(kube: Kube, clock: Clock, logger: Logger) {
    this.#kube = kube;
    this.#clock = clock;
    this.#logger = logger;
  }

  /** Resolves after the first attempt. Retries continue in the background. */
  async start(): Promise<void> {
    this.stop();
    this.#stopped = new AbortController();
    await this.#attempt(this.#stopped.signal);
  }

  stop(): void {
    this.#stopped.abort();
    this.#retryTimer?.cancel();
  }

  async #attempt(stopped: AbortSignal): Promise<void> {
    try {
      await updateCrd(this.#kube, this.#logger);
    } catch (error) {
      if (stopped.aborted) return;
      this.#logger.warn({ error }, 'failed to update the BrokerCluster CRD; retrying');
      this.#retryTimer = this.#clock.after(RETRY_MS, () => void this.#attempt(stopped));
    }
  }
}

/** The package version, without pre-release or build suffix. */
function ownVersion(): string {
  return packageVersion().replace(/[-+].*/, '');
}
