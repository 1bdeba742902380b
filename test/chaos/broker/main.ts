/**
 * A broker in its own process. On request it tells its parent how many sessions it has, or how much memory it uses
 * after garbage collections. Runs with --expose-gc and an IPC channel; its argument is the configuration.
 */
import { configSchema } from '../../../src/config/schema.ts';
import { startServer } from '../../../src/server/server.ts';
import { silent } from '../../../src/std/logger.ts';

const config = configSchema(8 * 2 ** 30).parse(JSON.parse(process.argv[2] ?? '{}'));
const { broker, grpcPort } = await startServer(config, silent);

process.on('message', (asked) => {
  if (asked === 'sessions') return process.send?.({ sessions: broker.sessions.size });
  // What the first collection finds dead is freed by the next ones.
  for (let time = 0; time < 3; time++) globalThis.gc?.();
  const { rss, heapUsed, external } = process.memoryUsage();
  // The log is in memory, and swings by megabytes between its cuts.
  const logged = broker.owners.reduce((sum, { shard }) => sum + broker.log.extent(shard).bytes, 0);
  return process.send?.({ rss, heap: heapUsed + external - logged });
});
process.on('disconnect', () => process.exit(0));
process.send?.({ grpcPort });
