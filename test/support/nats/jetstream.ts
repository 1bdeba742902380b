import type { JetStreamLogOptions } from '../../../src/log/jetstream/jetstream-log.ts';
import { JetStreamLog } from '../../../src/log/jetstream/jetstream-log.ts';
import { silent } from '../../../src/std/logger.ts';
import { systemClock, systemRandom } from '../../../src/std/system.ts';

/** Opens a log on a running server; by default with two shards and a random prefix. */
export function openJetStream(
  server: string,
  options: Partial<JetStreamLogOptions> = {},
): Promise<JetStreamLog> {
  return JetStreamLog.open({
    clock: systemClock,
    logger: silent,
    name: 'test',
    servers: [server],
    prefix: `t${systemRandom.token(4)}`,
    shards: 2,
    replicas: 1,
    storage: 'file',
    sync: 'interval',
    maxBytesPerShard: 0,
    generation: systemRandom.token(16),
    ...options,
  });
}
