import { setTimeout as sleep } from 'node:timers/promises';
import { shardOf } from '../../../src/core/mailbox-name.ts';
import { CURRENT, LAST_RELEASE } from '../../release/versions.ts';
import { startClients } from '../silence/clients.ts';
import type { PartitionCluster } from './cluster.ts';
import { SHARDS } from './cluster.ts';
import { ZONES } from './nodes.ts';
import type { Scenario } from './scenario.ts';
import { ANSWER_MS, RECOVERY_MS } from './scenario.ts';
import { within } from './within.ts';

const AGENTS = [
  { label: 'python', sdk: 'python', version: CURRENT },
  { label: 'go', sdk: 'go', version: CURRENT },
  { label: 'last-release', sdk: 'ts', version: LAST_RELEASE },
] as const;
const START_MS = 120_000;

/** Adds agents with other SDKs to a scenario. They begin at b0, which owns their mailboxes, and know all brokers. */
export function sdkAgents(): Required<Pick<Scenario, 'before' | 'during'>> {
  const names: string[] = [];
  const lines = new Set<string>();
  const missing = (): string[] =>
    names.flatMap((name) => [`${name} request`, `${name} reader`]).filter((line) => !lines.has(line));

  return {
    async before(cluster, cleanups) {
      const [busy] = await cluster.shardsOf(0);
      names.length = 0;
      lines.clear();
      cleanups.defer(() => cancelTasks(cluster, names));
      for (const { label, sdk, version } of AGENTS) {
        const name = nameIn(busy!, label);
        names.push(name);
        const options = { root: version.path(), dir: cluster.dir, onLine: (line: string) => lines.add(line) };
        const child = await startClients(sdk, [`${name}=${cluster.addressOf(ZONES)}`], options);
        cleanups.defer(() => void child.kill('SIGKILL'));
      }
      await within(START_MS, 'the agents have not started', missing);
    },

    async during() {
      const problems: string[] = [];
      await sleep(RECOVERY_MS - ANSWER_MS);
      for (const end of [RECOVERY_MS, RECOVERY_MS + ANSWER_MS, RECOVERY_MS + 2 * ANSWER_MS]) {
        lines.clear();
        await sleep(ANSWER_MS);
        if (missing().length > 0)
          problems.push(
            `not served from ${(end - ANSWER_MS) / 1000} to ${end / 1000} s: ${missing().join(', ')}`,
          );
      }
      return problems;
    },
  };
}

function mailboxesOf(name: string): string[] {
  return [`type:${name}-echo`, `type:${name}-tell`];
}

function nameIn(shard: number, label: string): string {
  for (let number = 0; ; number++) {
    const name = `${label}-${number}`;
    if (mailboxesOf(name).every((mailbox) => shardOf(mailbox, SHARDS) === shard)) return name;
  }
}

/** Each agent leaves an endless task, and perhaps a request. */
async function cancelTasks(cluster: PartitionCluster, names: readonly string[]): Promise<void> {
  await using hub = await cluster.connect(ZONES);
  for (const mailbox of names.flatMap(mailboxesOf))
    for await (const { id } of hub.listTasks({ mailbox })) await hub.cancel({ mailbox, id });
}
