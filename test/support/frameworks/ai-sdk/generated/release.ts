/** Lets the harness begin a task with the SDK and the adapter of a release. */
import { jest } from '@jest/globals';
import { durable } from '../../../../../src/client/ai-sdk/index.ts';
import type { Hub } from '../../../../../src/client/index.ts';
import { AppWorker } from '../../../../../src/client/testing/app-worker.ts';
import { RELEASES } from '../../../../release/versions.ts';

export interface ReleaseWorkers {
  readonly version: string;
  /** The release gets the first run of the harness's next task. This checkout gets all later runs. */
  readonly beginNextTask: (defaults: string | undefined) => void;
  /** The function `durable` of the hub's own version. */
  readonly adapterOf: (hub: Hub) => typeof durable;
}

export async function releaseWorkers(version: string): Promise<ReleaseWorkers> {
  const release = RELEASES.find((one) => one.version === version);
  if (!release) throw new Error(`there is no release ${version}`);
  const load = (file: string) => import(release.path(`src/client/${file}`));
  const old = {
    ...(await load('hub.ts')),
    ...(await load('testing/app-worker.ts')),
    ...(await load('ai-sdk/index.ts')),
  };

  /** The release's worker crashes at the second delivery, if not earlier. The harness then starts its own worker. */
  function startOldWorker(this: AppWorker, defaults: string | undefined): Promise<void> {
    const probe = this['probe'];
    const receiving = probe.receiving.bind(probe);
    let deliveries = 0;
    probe.receiving = (frame) => {
      deliveries += frame.delivery.filter(({ task }) => task).length;
      const crashes = deliveries > 1 || receiving(frame);
      if (crashes) probe.receiving = receiving;
      return crashes;
    };
    const connection = this['connection'];
    Reflect.set(this, 'connection', { ...connection, defaults });
    return old.AppWorker.prototype.keepRunning
      .call(this)
      .finally(() => Reflect.set(this, 'connection', connection));
  }

  return {
    version,
    beginNextTask: (defaults) =>
      void jest.spyOn(AppWorker.prototype, 'keepRunning').mockImplementationOnce(function (this: AppWorker) {
        return startOldWorker.call(this, defaults);
      }),
    adapterOf: (hub) => (hub.constructor === old.Hub ? old.durable : durable),
  };
}
