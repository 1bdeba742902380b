import { goVersions, peerVersions, pythonVersions } from '../compare/versions.ts';
import type { Report } from '../report.ts';
import type { Rig } from '../rig.ts';
import type { Contender } from '../round-trips/contenders.ts';
import { CONTENDERS } from '../round-trips/contenders.ts';
import { reportOf } from '../round-trips/page.ts';
import { GO_MODULE, PYTHON } from '../round-trips/program.ts';
import { medianRows, rangeTable, ROUNDS } from '../round-trips/rounds.ts';
import type { Row } from '../round-trips/rows.ts';
import { fullNameOf } from '../round-trips/rows.ts';
import { runContenders } from '../round-trips/run.ts';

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
 * Compares round trips of prompts through AgentHub, its peers and a bare relay, in the language of each SDK.
 * `rig.match` is a regular expression for names such as `Go: RabbitMQ, quorum queue: 8 KB`.
 */
export async function roundTrips(rig: Rig): Promise<Report> {
  const { folder, quick } = rig;
  const match = new RegExp(rig.match);
  const wanted: readonly Contender[] = CONTENDERS.map((contender) => ({
    ...contender,
    loads: contender.loads.filter((load) => match.test(`${fullNameOf(contender)}: ${load}`)),
  })).filter(({ loads }) => loads.length > 0);
  if (wanted.length === 0)
    throw new Error(`--match ${rig.match} selects nothing; names look like "Go: AgentHub: 8 KB"`);
  const rounds: Row[][] = [];
  for (let round = 1; round <= (quick ? 1 : ROUNDS); round++) {
    const showProgress = (contender: Contender, step: string): void =>
      rig.showProgress(
        `round ${round}, ${wanted.indexOf(contender) + 1} of ${wanted.length}: ${fullNameOf(contender)}: ${step}`,
      );
    rounds.push(await runContenders(wanted, { folder, quick, showProgress }));
  }
  const rows = medianRows(rounds);
  for (const row of rows) if (row.failure !== undefined) console.error(`${fullNameOf(row)}: ${row.failure}`);
  const versions = [
    ...peerVersions(),
    ...pythonVersions(PYTHON, PYTHON_PACKAGES),
    ...goVersions(GO_MODULE, GO_PACKAGES),
  ];
  const report = reportOf(rows, versions, quick);
  return quick ? report : { ...report, tables: [...report.tables, rangeTable(rounds)] };
}
