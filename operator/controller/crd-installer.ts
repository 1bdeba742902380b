import type { Clock, Timer } from '../../src/std/clock.ts';
import type { Logger } from '../../src/std/logger.ts';
import { packageVersion } from '../../src/std/system.ts';
import { brokerClusterCrd } from '../api/crd.ts';
import type { KubeObject } from '../api/object.ts';
import type { Kube, KubeType } from '../kube/kube.ts';

const DEFINITION: KubeType = {
  apiVersion: 'apiextensions.k8s.io/v1',
  kind: 'CustomResourceDefinition',
  plural: 'customresourcedefinitions',
  namespaced: false,
};

/** The field manager that Helm uses. Helm refuses to install a chart if another one has changed its definition. */
const MANAGER = 'helm';

/** The annotation with the version of the operator that has applied it. */
const VERSION = 'agenthub.io/version';

/**
 * Updates the CustomResourceDefinition of BrokerCluster, which must exist, to the version of this operator. Helm
 * creates definitions when a chart is installed, and never changes them later.
 *
 * Changes nothing if the definition is that of a later version, whose fields would be lost.
 *
 * @throws KubeError if it can't be read or written.
 */
export async function keepDefinition(kube: Kube, logger: Logger, version = ownVersion()): Promise<void> {
  const wanted = brokerClusterCrd() as KubeObject;
  const live = await kube.get(DEFINITION, { name: wanted.metadata.name });
  const { [VERSION]: by = version } = live.metadata.annotations ?? {};
  if (by.localeCompare(version, 'en', { numeric: true }) > 0) {
    logger.warn({ version, definition: by }, 'the definition is of a later version, and stays as it is');
    return;
  }
  const metadata = { ...wanted.metadata, annotations: { [VERSION]: version } };
  await kube.apply(DEFINITION, { ...wanted, metadata }, { manager: MANAGER });
  logger.info({ name: wanted.metadata.name }, 'the definition is up to date now');
}

/** How soon to try again after a failure, in milliseconds. */
const AGAIN_MS = 60_000;

/** Keeps the definition up to date while it is started. */
export class CrdInstaller {
  readonly #kube: Kube;
  readonly #clock: Clock;
  readonly #logger: Logger;
  #stopped = new AbortController();
  #again: Timer | undefined;

  constructor(kube: Kube, clock: Clock, logger: Logger) {
    this.#kube = kube;
    this.#clock = clock;
    this.#logger = logger;
  }

  /** Resolves after the first attempt. If that has failed, others follow until one succeeds. */
  async start(): Promise<void> {
    this.stop();
    this.#stopped = new AbortController();
    await this.#attempt(this.#stopped.signal);
  }

  stop(): void {
    this.#stopped.abort();
    this.#again?.cancel();
  }

  async #attempt(stopped: AbortSignal): Promise<void> {
    try {
      await keepDefinition(this.#kube, this.#logger);
    } catch (error) {
      if (stopped.aborted) return;
      this.#logger.warn({ error }, 'the definition of BrokerCluster may be of another version; trying again');
      this.#again = this.#clock.after(AGAIN_MS, () => void this.#attempt(stopped));
    }
  }
}

/** The version of the package, without what marks a preliminary one. */
function ownVersion(): string {
  return packageVersion().replace(/[-+].*/, '');
}
