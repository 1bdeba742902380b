import { killNatsLeader } from '../failover/elections.ts';
import { moveAndKill, MOVES } from '../failover/moves.ts';
import { recoverySeconds } from '../failover/recovery.ts';
import { short } from '../figures.ts';
import { EVERY_MS } from '../load/trickle.ts';
import type { Part } from '../part.ts';
import { measureParts } from '../part.ts';
import type { Report } from '../report.ts';
import type { Rig } from '../rig.ts';
import { alternate, listOf, repeat, tableOf } from '../rounds.ts';

/** Measures the pauses after planned moves and crashes, and the recovery of a backlog. */
export function failover(rig: Rig): Promise<Report> {
  return measureParts(rig, { pauses, recovery });
}

async function pauses(rig: Rig): Promise<Part> {
  const runs = await repeat(rig, 'pauses', async () => ({
    ...(await moveAndKill(rig)),
    ...(await killNatsLeader(rig)),
  }));
  return {
    text: `
**Pauses.** A cluster has three brokers. A requester publishes a task every ${EVERY_MS} ms to one mailbox. It and the worker stay connected to the third
broker (\`cluster.sessions: stay\`); all other settings are the defaults. The pause is the longest time from a publish to its delivery. A round fails if a task is lost.
After a crash, a task [may be delivered twice](../reference/guarantees.md#when-a-task-is-delivered-twice).

- **Planned moves**, as in a rolling update: the mailbox's shard moves ${MOVES} times between the first two brokers, on one NATS server.
- **A broker is killed** with \`kill -9\` while it owns that shard. Most of the pause is \`cluster.deadAfterMs\`, after which the others take over.
- **A NATS server is killed** while it leads the shard's stream, which has three replicas. NATS picks a random election timeout between 4 and 9 s, so
  a few rounds don't show the whole range. Tasks may also have to wait for the elections of other streams.

Clients of a failed broker must also reconnect, which is not measured here. A frozen process closes no connections, so they
[notice it later](../operating/cluster.md) than a killed one.`,
    tables: [
      listOf('Pauses, in ms', runs, {
        'a planned move, median': (run) => run.medianMoveMs,
        [`a planned move, longest of ${MOVES}`]: (run) => run.longestMoveMs,
        'a broker is killed': (run) => run.killMs,
        'a NATS server is killed': (run) => run.pauseMs,
        "of that, NATS elects the stream's leader": (run) => run.electionMs,
      }),
      listOf('Tasks delivered twice', runs, {
        'during the planned moves': (run) => run.twiceInMoves,
        'a broker is killed': (run) => run.twiceAfterKill,
        'a NATS server is killed': (run) => run.twiceAfterElection,
      }),
    ],
    raw: runs,
  };
}

async function recovery(rig: Rig): Promise<Part> {
  const tasks = rig.quick ? 20_000 : 500_000;
  const runs = await alternate(rig, {
    'file log: the broker restarts': () => recoverySeconds(rig, 'file', tasks),
    'JetStream: another broker takes over': () => recoverySeconds(rig, 'jetstream', tasks),
  });
  return {
    text: `
**Recovery.** A broker reads the unfinished tasks of a shard before it serves the shard, so a backlog lengthens the pause. One mailbox gets
${short(tasks)} tasks of 150 bytes, and its broker is killed. The time runs until a new client finds the last task, and all tasks must be there. On the file log, the broker is
restarted at once. On JetStream there are three brokers and one NATS server, and the time includes detecting the failure. The log is still in the page cache. [Capacity](capacity.md) has a backlog of large tasks.`,
    tables: [tableOf(`Recovery with ${short(tasks)} queued tasks`, runs, { seconds: (seconds) => seconds })],
    raw: runs,
  };
}
