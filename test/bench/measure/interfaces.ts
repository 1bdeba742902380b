import { short } from '../figures.ts';
import { DEPLOYMENTS } from '../interfaces/deployments.ts';
import type { Load } from '../interfaces/load.ts';
import { INTERFACES, OPERATIONS } from '../interfaces/load.ts';
import type { Figures } from '../interfaces/run.ts';
import { CHUNKS, runInterface, SPANS } from '../interfaces/run.ts';
import type { Report, Table } from '../report.ts';
import { durations } from '../report.ts';
import type { Rig } from '../rig.ts';
import { roundsNote } from '../rounds.ts';

/** The `raw` field of the JSON file: the figures by deployment and interface. */
export type InterfacesData = Record<string, Record<string, readonly Figures[]>>;

const SIZES: Readonly<Record<number, string>> = { 1000: '1 KB', 1_000_000: '1 MB' };
const LOADS = Object.keys(SIZES).flatMap((bytes) =>
  OPERATIONS.map((operation) => ({ operation, bytes: Number(bytes) })),
);

const METHOD = `
A requester sends a text, waits for the same text as the answer, and compares the two. One task runs at a time. A cell has the median
time of a whole task, and in parentheses the mean CPU time of all servers and clients for it.

- **request**: the handler returns the text.
- **step**: it returns the text from one step, whose result is stored.
- **subtask**: it sends the text to a sub-task, and returns that task's result.
- **stream**: it emits the text in ${CHUNKS} chunks without a pause, and the requester reads them all.

Each SDK has a worker in its own language, and Python runs on uvloop. HTTP, A2A and MCP have no workers, so their handlers use the TypeScript SDK, and their requester
uses \`node:http\`. A2A uses the REST binding, and its stream ends with the whole text once more. MCP calls \`ask_agent\` at \`/mcp\`. It returns a
streamed answer only at its end, and [40,000 bytes in each call](../reference/mcp.md#answers), so an answer of 1 MB takes 25 calls.

**One broker** has its default settings, and stores its log in files. The **cluster** has two brokers, and three NATS servers with
\`sync_interval: always\`. The worker is connected to the broker that owns its mailboxes, and the requester stays at the other one
(\`cluster.sessions: stay\`). All processes share the cores and the disk of one machine, so no figure includes a network.

${durations({ warmMs: SPANS.full.warmUpMs, measureMs: SPANS.full.measureMs })} There is one round, and a slow cell rests on a few tasks, so only large
differences count.`;

/**
 * Times each operation through each interface.
 * `rig.match` is a regular expression for names such as `Cluster, Go, step, 1 MB`.
 */
export async function interfaces(rig: Rig): Promise<Report> {
  const raw: InterfacesData = {};
  for (const [deployment, deploy] of Object.entries(DEPLOYMENTS)) {
    const rows = INTERFACES.map((name) => ({
      name,
      loads: LOADS.filter((load) => new RegExp(rig.match).test(`${deployment}, ${name}, ${nameOf(load)}`)),
    })).filter(({ loads }) => loads.length > 0);
    if (rows.length === 0) continue;
    await deploy(rig, async (servers) => {
      for (const { name, loads } of rows) {
        rig.showProgress(`${deployment}, ${name}`);
        (raw[deployment] ??= {})[name] = await runInterface(rig, servers, name, loads);
      }
    });
  }
  if (Object.keys(raw).length === 0)
    throw new Error(`--match ${rig.match} selects nothing; names look like "Cluster, Go, step, 1 MB"`);
  return {
    text: rig.quick ? `${roundsNote(rig)}\n${METHOD}` : METHOD,
    results: [],
    tables: Object.entries(raw).map(([deployment, rows]) => tableOf(deployment, rows)),
    charts: [],
    raw,
  };
}

function tableOf(deployment: string, rows: InterfacesData[string]): Table {
  const cell = (load: Load, row: readonly Figures[]): string => {
    const figures = row.find((measured) => nameOf(measured) === nameOf(load));
    return figures === undefined ? '–' : `${short(figures.p50Ms)} (${short(figures.cpuMs)})`;
  };
  return {
    title: `${deployment}: time (CPU time), in ms`,
    columns: ['', ...Object.keys(rows)],
    rows: LOADS.map((load) => [nameOf(load), ...Object.values(rows).map((row) => cell(load, row))]),
  };
}

function nameOf({ operation, bytes }: Load): string {
  return `${operation}, ${SIZES[bytes]}`;
}
