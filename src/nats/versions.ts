import type { NatsConnection } from 'nats';
import semver from 'semver';
import { HubError } from '../std/errors.ts';
import type { NatsAccess } from './connection.ts';
import { probeServers } from './connection.ts';

/** The oldest series that does not acknowledge a repeated message before a majority of the replicas has stored it. */
const MINIMUM = '2.11';
/** NATS 2.11 loses a stream with one replica if the stream is updated during its move. This series is known not to. */
const SINGLE_MOVE_MINIMUM = '2.15';

/**
 * Checks that the servers are of a supported series. Any server may become the leader of a stream with several replicas,
 * so then all servers that can be reached are checked.
 *
 * @throws HubError `precondition` if a server is too old.
 */
export async function checkVersions(
  access: NatsAccess,
  nats: NatsConnection,
  replicas: number,
): Promise<void> {
  const servers = await serversBefore(MINIMUM, access, nats, replicas > 1);
  if (servers === '') return;
  throw refusal(
    `the broker needs NATS ${MINIMUM} or later on every server, but ${servers}; upgrade NATS first`,
  );
}

/**
 * Call this before a stream with that many replicas moves to other servers.
 *
 * @throws HubError `precondition` if a server is too old for that.
 */
export async function checkMove(
  access: NatsAccess,
  nats: NatsConnection,
  replicas: number,
  action: string,
): Promise<void> {
  const servers = replicas > 1 ? '' : await serversBefore(SINGLE_MOVE_MINIMUM, access, nats, true);
  if (servers === '') return;
  throw refusal(
    `${action} needs NATS ${SINGLE_MOVE_MINIMUM} or later on every server, but ${servers}; upgrade NATS, or raise nats.replicas`,
  );
}

/** Lists the servers of an older series with their versions; empty if there are none. */
async function serversBefore(
  series: string,
  access: NatsAccess,
  nats: NatsConnection,
  probesAll: boolean,
): Promise<string> {
  const servers = [nats.info, ...(probesAll ? await probeServers(access, nats) : [])]
    .filter((info) => info !== undefined)
    .filter(({ version }) => semver.satisfies(version, `<${series}`, { includePrerelease: true }))
    .map(({ server_name: name, version }) => `${name} runs ${version}`);
  return [...new Set(servers)].sort().join(', ');
}

function refusal(message: string): HubError {
  return new HubError('precondition', message, { field: 'nats.servers' });
}
