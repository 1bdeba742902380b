import { median, ranged, short } from '../figures.ts';
import type { Report, Table } from '../report.ts';
import type { Runs } from '../rounds.ts';
import { roundsNote } from '../rounds.ts';
import { IDLE_TURNS } from './chats.ts';
import type { Phases, Role } from './loads.ts';
import type { Method, Run, StreamsData } from './runs.ts';
import { CHATS, MAX_P99_MS } from './runs.ts';
import { SSE } from './sse/streams.ts';
import { TURN } from './tokens.ts';

/** A figure of a run, if it was measured. */
type Figure = (run: Run) => number | undefined;

const RATE: Figure = ({ load }) => load?.perSecond;
const P50: Figure = ({ load }) => load?.p50;
const P99: Figure = ({ load }) => load?.p99;
const CPU: Figure = ({ load }) => load?.cpuUs;
const FIRST_TOKEN: Figure = ({ firstTokenMs }) => firstTokenMs;
const REQUEST: Figure = ({ requestMs }) => requestMs;
const FIRST_TOKEN_RATIO: Figure = ({ firstTokenMs, requestMs }) =>
  firstTokenMs && requestMs && firstTokenMs / requestMs;
const HIGHEST_RATE: Figure = ({ highest }) => (highest === null ? 0 : highest?.perSecond);
const MOST_CHATS: Figure = ({ highest }) => (highest === null ? 0 : highest?.chats);

const DELAYS = { 'tokens/s': RATE, 'delay, p50, ms': P50, 'delay, p99, ms': P99, 'CPU per token, µs': CPU };

/** The report of a run. `versions` names the other programs. */
export function reportOf(data: StreamsData, method: Method, versions: readonly string[]): Report {
  const { python, sse, stack } = data;
  return {
    text: methodText(method, versions),
    results: [],
    tables: [
      ...table(`Python to Python, ${CHATS.python} chats`, python, DELAYS, {
        server: 'server',
        worker: 'worker',
        reader: 'reader',
      }),
      ...table('Python to Python, highest load and idle', python, {
        'most chats': MOST_CHATS,
        'their tokens/s': HIGHEST_RATE,
        'first token when idle, ms': FIRST_TOKEN,
        'plain request, ms': REQUEST,
        'first token, × request': FIRST_TOKEN_RATIO,
      }),
      ...table(`TypeScript to server-sent events, ${short(SSE.streams)} streams`, sse, DELAYS, {
        server: 'servers',
        worker: 'worker',
      }),
      ...table(
        `Pydantic AI to the browser, ${CHATS.stack} chats`,
        stack,
        { ...DELAYS, 'first token when idle, ms': FIRST_TOKEN },
        { server: 'broker', worker: 'worker', reader: 'uvicorn' },
      ),
    ],
    charts: [],
    raw: data,
  };
}

function methodText(
  { quick, load, trial, confirmMs, perDoubling }: Method,
  versions: readonly string[],
): string {
  const durations = ({ rampMs, warmMs, measureMs }: Phases): string =>
    `${measureMs / 1000} s after a warm-up of ${(rampMs + warmMs) / 1000} s`;
  return `
A chat sends a prompt of ${TURN.promptKb} KB, reads ${TURN.tokens} tokens, and begins its next turn. A scripted model produces the tokens ${TURN.gapMs} ms apart on
average, each of about 16 bytes. The **delay** of a token counts from when the model was due to produce it, so a worker that falls behind can't hide that.
Every run checks that no token is lost, repeated or reordered.

- **AgentHub** is one broker with its default settings. The handler emits each token inside a step. The SDK holds tokens for up to 20 ms,
  which trades delay for CPU time. A reader gets a token only after the file log has synced it.
- **Redis Streams** runs with \`appendfsync everysec\`, so its readers don't wait for the disk. A list holds the prompts, and nothing
  retries a turn whose worker dies. The plain form has one \`XADD\` for each token, and one blocking \`XREAD\` for each chat. The **batched** form sends the \`XADD\`s of all
  chats in one pipeline, every 20 ms in Python and every millisecond in TypeScript, and reads all streams with one \`XREAD\`.
- **Python to Python** has one worker process and one reader process, both on uvloop. With AgentHub, each has one connection. The **highest load** is the most chats with a
  p99 delay of at most ${MAX_P99_MS} ms, searched in steps of ${Math.round((2 ** (1 / perDoubling) - 1) * 100)} %. The **first token** counts from the prompt, and is the median of ${IDLE_TURNS.measured} turns.
  A **plain request** follows each turn, with the same prompt and a short result. Both follow a pause of ${IDLE_TURNS.pauseMs} ms, in new processes.
  The requests of [Round trips](round-trips.md) have no pauses and follow a warm-up, so their times are not comparable.
- **Server-sent events**: each stream has ${SSE.perSecond} tokens a second and one reader, and lasts for the whole run. The broker serves the readers
  itself. Redis has a minimal Node server in front of it, which counts as a server.
- **Pydantic AI to the browser**: with AgentHub, the agent runs in a worker with \`AgentHubDurability\`, and uvicorn serves a
  [\`ChatRoute\`](../guides/chat.md). Alone, it runs in uvicorn behind its own \`VercelAIAdapter\`, which stores nothing, so a reload or a crash loses the answer.

${roundsNote({ quick })} A load is measured for
${durations(load)}, and a load of the search for ${durations(trial)}. The highest load is then measured for
${confirmMs / 1000} s, and lowered until it passes.

On a small machine, the highest load is limited by the CPU time of all three processes together, and by pauses, such as a slow flush or a full
garbage collection in Python. Pauses decide the p99 long before the CPU is full, so the highest load can differ by a factor of two between
machines with a similar CPU time per token. To compare versions, use that CPU time. There is no TLS. CPU times include the scripted model, but not the readers of HTTP. An overloaded system delivers fewer tokens than are due, and its delay grows
with the length of the run. A real model's client adds its own CPU time to every system.

Versions: ${versions.join(', ')}.
`;
}

/** A row for each system. With `roles`, the last column divides the CPU time among them. */
function table(
  title: string,
  systems: Runs<Run>,
  figures: Readonly<Record<string, Figure>>,
  roles: Partial<Record<Role, string>> = {},
): Table[] {
  const keys = Object.keys(roles) as Role[];
  const rows = Object.entries(systems).flatMap(([system, runs]) => {
    const cells = Object.values(figures).map((figure) => valuesOf(runs, figure));
    if (cells.every((values) => values.length === 0)) return [];
    const shares = keys.map((role) => valuesOf(runs, ({ load }) => load?.cpuUsByRole[role]));
    const division = shares.map((values) => (values.length === 0 ? '–' : short(median(values)))).join(', ');
    return [[system, ...cells.map(ranged), ...(keys.length === 0 ? [] : [division])]];
  });
  const columns = [
    '',
    ...Object.keys(figures),
    ...(keys.length === 0 ? [] : [`of that: ${Object.values(roles).join(', ')}`]),
  ];
  return rows.length === 0 ? [] : [{ title, columns, rows }];
}

function valuesOf(runs: readonly Run[], figure: Figure): number[] {
  return runs.flatMap((run) => figure(run) ?? []);
}
