import type { Running } from '../compare/servers.ts';
import { withServers } from '../compare/servers.ts';
import { goVersions, peerVersions, pythonVersions } from '../compare/versions.ts';
import type { Report } from '../report.ts';
import type { Rig } from '../rig.ts';
import { CONTENDERS } from '../round-trips/contenders.ts';
import { METHOD } from '../round-trips/method.ts';
import { GO_MODULE, PYTHON } from '../round-trips/program.ts';
import type { Run } from '../round-trips/run.ts';
import { runContender } from '../round-trips/run.ts';
import { alternateRows, roundsNote, tableOf } from '../rounds.ts';

const PYTHON_PACKAGES = [
  'aio-pika',
  'celery',
  'grpcio',
  'protobuf',
  'redis',
  'taskiq',
  'taskiq-redis',
  'uvloop',
];
const GO_PACKAGES = ['github.com/rabbitmq/amqp091-go', 'google.golang.org/grpc'];

/**
 * Compares round trips of prompts through AgentHub and its peers, in the language of each SDK.
 * `rig.match` is a regular expression for names such as `Go: RabbitMQ, quorum queue`.
 */
export async function roundTrips(rig: Rig): Promise<Report> {
  const wanted = CONTENDERS.filter(({ name }) => new RegExp(rig.match).test(name));
  if (wanted.length === 0)
    throw new Error(`--match ${rig.match} selects nothing; names look like "Go: AgentHub"`);
  const servers = [...Map.groupBy(wanted, ({ start }) => start)].map(([start, sharing]) => {
    const measure = async (running: Running, dir: string): Promise<Record<string, Run>> => {
      const rows: Record<string, Run> = {};
      for (const contender of sharing)
        rows[contender.name] = await runContender(rig, contender, running, dir);
      return rows;
    };
    return [
      sharing.map(({ name }) => name).join('; '),
      () => withServers(rig.folder, start, measure),
    ] as const;
  });
  const measured = await alternateRows(rig, Object.fromEntries(servers));
  const runs = Object.fromEntries(wanted.map(({ name }) => [name, measured[name]!]));
  const versions = [
    ...peerVersions(),
    ...pythonVersions(PYTHON, PYTHON_PACKAGES),
    ...goVersions(GO_MODULE, GO_PACKAGES),
  ];
  return {
    text: [roundsNote(rig), METHOD, `Versions: ${versions.join(', ')}.`].join('\n\n'),
    results: [],
    tables: [
      tableOf('Request to result', runs, {
        '8 KB, per second': ({ medium }) => medium.perSecond,
        '100 KB, per second': ({ large }) => large.perSecond,
        'p50, ms': ({ single }) => single.p50Ms,
        'p99, ms': ({ single }) => single.p99Ms,
        'CPU, µs': ({ medium }) => medium.cpuUs,
      }),
    ],
    charts: [],
    raw: runs,
  };
}
