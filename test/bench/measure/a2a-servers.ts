import { setTimeout as sleep } from 'node:timers/promises';
import { CliProcess } from '../../support/brokers/serve.ts';
import type { A2aServerCalls, Readers } from '../a2a-servers/main.ts';
import { Child } from '../child.ts';
import { median, short } from '../figures.ts';
import type { Span } from '../load/meter.ts';
import type { Report } from '../report.ts';
import { timing } from '../report.ts';
import type { Rig } from '../rig.ts';
import { HEAP_OPTION } from '../rig.ts';
import { CHUNK_BYTES } from '../streams/chunks.ts';

const MAILBOX = 'type:served';
const STREAMS = 10;
/** Chunks a second of one stream, as from a model. */
const RATE = 30;

const PATHS = {
  a2aDirect: 'A2A client at the server',
  a2aBroker: 'A2A client, through the broker and the sidecar',
  nativeDirect: 'SSE client at the agent',
  nativeBroker: 'SSE client, through the broker from a native worker',
} as const;

type Path = keyof typeof PATHS;
type Turn = Record<Path, { readonly p50: number; readonly p99: number }>;

const METHOD = `
An agent writes ${STREAMS} streams of ${RATE} chunks a second. A chunk has ${CHUNK_BYTES} bytes of text, and its latency counts from when the agent
writes it until a reader has parsed it. The agent, the readers, the broker and the sidecar are separate processes. The broker runs with
its defaults, so a reader gets a chunk only after the file log has synced it.

- **A2A**: the agent is a server on the \`DefaultRequestHandler\` of \`@a2a-js/sdk\`, and the reader is that SDK's client. The client calls the
  server directly, or calls the mailbox's A2A endpoint while \`agenthub work --a2a\` puts the server behind the mailbox.
- **Native**: the agent writes server-sent events to the reader itself, or emits the chunks with the TypeScript SDK while the reader
  follows the task over the HTTP API.

The _added_ latency is the difference between the medians of the two paths.
`;

/** Measures the latency that the broker and the sidecar add to the stream of an A2A server, beside a native stream. */
export async function a2aServers(rig: Rig): Promise<Report> {
  const count = rig.quick ? 1 : 3;
  const span = rig.quick ? { warmMs: 1_000, measureMs: 1_000 } : { warmMs: 3_000, measureMs: 3_000 };
  const turns: Turn[] = [];
  for (let turn = 1; turn <= count; turn++) {
    rig.showProgress(`turn ${turn} of ${count}`);
    turns.push(await measure(rig, span));
  }
  const of = (path: Path, figure: 'p50' | 'p99'): number => median(turns.map((turn) => turn[path][figure]));
  const a2a = of('a2aBroker', 'p50') - of('a2aDirect', 'p50');
  const native = of('nativeBroker', 'p50') - of('nativeDirect', 'p50');
  return {
    text: METHOD + timing(count, span),
    results: [
      {
        name: 'Latency added to a streamed chunk of an A2A server, p50',
        value: `${short(a2a)} ms (${(a2a / native).toFixed(2)} × the ${short(native)} ms added to a native stream)`,
      },
    ],
    tables: [
      {
        title: 'Latency in ms',
        columns: ['', 'p50', 'p99'],
        rows: (Object.keys(PATHS) as Path[]).map((path) => [
          PATHS[path],
          short(of(path, 'p50')),
          short(of(path, 'p99')),
        ]),
      },
    ],
    charts: [],
    raw: turns,
  };
}

function measure(rig: Rig, { warmMs, measureMs }: Span): Promise<Turn> {
  const pace = { perSecond: RATE, chunks: ((warmMs + measureMs) / 1000) * RATE };
  return rig.broker({}, async ({ port, httpPort }) => {
    await using processes = new AsyncDisposableStack();
    const start = () =>
      processes.adopt(new Child<A2aServerCalls>('a2a-servers/main.ts', [HEAP_OPTION]), (child) =>
        child.end(),
      );
    const [agent, reader] = [start(), start()];
    const { a2aUrl, bareUrl } = await agent.call('serve', { port, ...pace });
    const sidecar = new CliProcess(['--broker', `127.0.0.1:${port}`, 'work', MAILBOX, '--a2a', a2aUrl]);
    processes.defer(async () => void (await sidecar.end('SIGTERM')));
    while (!sidecar.stderr.includes('Working on')) {
      if (!sidecar.running) throw new Error(`the sidecar has ended: ${sidecar.stderr}`);
      await sleep(20);
    }
    const read = (target: Pick<Readers, 'protocol' | 'url' | 'port'>) =>
      reader.call('read', { ...pace, ...target, streams: STREAMS, warm: (warmMs / 1000) * RATE });
    const broker = `http://127.0.0.1:${httpPort}`;
    // Each path through the broker follows its direct one, which has warmed up the agent and the reader.
    return {
      a2aDirect: await read({ protocol: 'a2a', url: a2aUrl }),
      a2aBroker: await read({ protocol: 'a2a', url: `${broker}/a2a/${MAILBOX}/` }),
      nativeDirect: await read({ protocol: 'native', url: bareUrl }),
      nativeBroker: await read({ protocol: 'native', url: broker, port }),
    };
  });
}
