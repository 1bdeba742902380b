import { promisify } from 'node:util';
import type { ApiOptions } from '../../../../src/api/api.ts';
import { Api } from '../../../../src/api/api.ts';
import type { Client } from '../../../../src/api/client.ts';
import { ControlStore } from '../../../../src/api/controls/control-store.ts';
import { NamespaceQuotas } from '../../../../src/api/quotas/namespace-quotas.ts';
import { Broker } from '../../../../src/broker/broker.ts';
import { LocalStore } from '../../../../src/cluster/local-store.ts';
import { LocalCluster } from '../../../../src/cluster/local.ts';
import { configSchema } from '../../../../src/config/schema.ts';
import { MemoryLog } from '../../../../src/log/memory.ts';
import { Metrics } from '../../../../src/obs/metrics.ts';
import { RecentLatencies } from '../../../../src/obs/sliding-histogram.ts';
import { createAuth } from '../../../../src/server/auth.ts';
import type { Clock } from '../../../../src/std/clock.ts';
import { silent } from '../../../../src/std/logger.ts';
import { FEATURE_LEVEL } from '../../../../src/wire/feature-level.ts';
import type { SeededRandom } from '../../random.ts';
import { strictLogger } from '../../strict-logger.ts';
import { SimRecordStore } from '../fakes/record-store.ts';
import { asViolation, smallBroker } from '../process.ts';

const CONFIG = configSchema(8 * 2 ** 30).parse({
  data: { log: 'memory' },
  delivery: { backoffInitialMs: '1ms', backoffMaxMs: '5ms' },
});

/** Only the calls of operators use these. */
const MONITORING = {} as Pick<ApiOptions, 'status' | 'drain'>;

/** Starts a broker with its API and a log in memory, but without ports. Returns the API of a local caller. */
export async function startBroker(clock: Clock, random: SeededRandom): Promise<Client> {
  const { limits, delivery, retention, session } = CONFIG;
  const logger = strictLogger(silent, asViolation);
  const parts = { clock, random, logger, limits, metrics: new Metrics({ clock, taskTypes: 10 }) };
  const member = { id: 'sim', address: '', version: '', pool: 'default', draining: false };
  const broker = new Broker({
    ...parts,
    cluster: new LocalCluster({ ...member, joinedAt: clock.now(), level: FEATURE_LEVEL }, clock),
    log: new MemoryLog({ clock, shards: 1 + random.below(3), generation: 'sim' }),
    history: new SimRecordStore(random, 2).open(clock),
    delivery,
    retention,
    graceMs: session.graceMs,
    tickMs: 2,
    memory: () => 0,
    failed(error) {
      throw asViolation(error);
    },
  });
  const [store, cards] = [new LocalStore(undefined), new LocalStore(undefined)];
  const api = new Api({
    ...parts,
    ...MONITORING,
    broker,
    store,
    access: createAuth(CONFIG, parts).access,
    controls: new ControlStore(store, clock, logger),
    openCards: () => Promise.resolve(cards),
    namespaceQuotas: new NamespaceQuotas({ broker, clock }),
    payloadRetention: { graceMs: retention.payloadGraceMs, historyBytes: CONFIG.history.maxBytes },
    settings: { ...smallBroker(session.graceMs, 0).session, maxWindow: limits.window, taskBytes: 2 ** 19 },
    latencies: new RecentLatencies(clock, parts.metrics),
    logKind: 'memory',
    pod: {},
  });
  await new Promise<void>((resolve) => broker.start(resolve));
  const call = {
    address: '127.0.0.1',
    peer: 'sim',
    action: '',
    authorization: undefined,
    certificate: () => undefined,
  };
  return (await promisify(api.authenticate.bind(api))(call))!;
}
