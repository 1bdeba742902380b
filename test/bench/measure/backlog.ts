import { BACKLOG_WINDOW } from '../../support/load/backlog.ts';
import { drainRabbitMq } from '../backlog/rabbitmq.ts';
import { drain, fill, recover, rest, startBrokers, TASK_BYTES } from '../backlog/steps.ts';
import { short } from '../figures.ts';
import type { Report } from '../report.ts';
import type { Rig } from '../rig.ts';

const LOGS = { file: 'file log', jetstream: 'JetStream' } as const;

const method = (tasks: number, restSeconds: number): string => `
One mailbox gets ${short(tasks)} tasks of 100 KB from the TypeScript SDK, with ${BACKLOG_WINDOW} in flight. The brokers are compiled, and have the default
settings, no history and no memory limit. JetStream has three brokers and one NATS server. One run each.

- **RSS** is the peak of the largest broker.
- **Recovery** lasts from \`kill -9\` of the mailbox's owner, right after the last publish, until a new client finds a task. The
  broker on the file log is restarted; on JetStream another one takes over, which includes detecting the failure.
- **Writes** are the bytes that the broker, or NATS, sends to the device. The backlog rests for ${restSeconds} s beside 100 tasks of
  10 KB a second, which are completed. The writes of the same traffic on empty brokers are subtracted.
- **Draining** is by one worker that verifies each checksum, after the files were evicted from the page cache. Draining from
  memory is measured with a fifth of the tasks and a \`data.cacheBytes\` that holds them. RabbitMQ has a durable lazy queue,
  \`amqplib\`, and the same tasks and window. CPU limits draining from JetStream: NATS reads each payload, and the broker's NATS
  client copies it into growing buffers, which cause full garbage collections. A longer read-ahead does not help.
`;

/** Measures memory, recovery, writes and draining with a backlog that is much larger than the cache. */
export async function backlog(rig: Rig): Promise<Report> {
  const [tasks, restSeconds] = rig.quick ? [20_000, 5] : [100_000, 600];
  const runs = await measure(rig, tasks, restSeconds);
  rig.showProgress('RabbitMQ');
  const rabbitMq = await drainRabbitMq(rig.folder, tasks, TASK_BYTES);
  const row = (name: string, cell: (run: (typeof runs)[number]) => string): string[] => [
    name,
    ...runs.map(cell),
  ];
  const ratios = [
    row('RSS, relative to a tenth of the backlog', (run) => times(run.rss / run.rssAtTenth)),
    row('Recovery, relative to tasks of 100 bytes', (run) => times(run.recovery / run.smallRecovery)),
    row('Bytes written per byte, while it is queued', (run) => times(run.fillWrites)),
    row('Bytes written per byte, while it rests', (run) => times(Math.max(0, run.restWrites))),
    row('Draining, relative to reading the files', (run) => times(run.coldRate / run.readRate)),
    row('Draining, relative to draining from memory', (run) => times(run.coldRate / run.memoryRate)),
    row('Draining, relative to RabbitMQ, goal ≥ 0.8 ×', (run) => times(run.coldRate / rabbitMq)),
  ];
  const names = runs.map(({ log }) => LOGS[log]);
  return {
    text: method(tasks, restSeconds),
    results: ratios.map(([name, ...cells]) => ({
      name: `${name} (${names.join(', ')})`,
      value: cells.join(', '),
    })),
    tables: [
      {
        title: 'Figures',
        columns: ['', ...names],
        rows: [
          row('RSS with a tenth of the backlog', (run) => mib(run.rssAtTenth)),
          row('RSS with the backlog', (run) => mib(run.rss)),
          row('RSS, including recovery and draining', (run) => mib(run.peakRss)),
          row('recovery', (run) => `${run.recovery.toFixed(2)} s`),
          row('recovery with tasks of 100 bytes', (run) => `${run.smallRecovery.toFixed(2)} s`),
          row('queueing', (run) => rate(run.fillRate)),
          row('draining from a cold cache', (run) => rate(run.coldRate)),
          row('draining from memory', (run) => rate(run.memoryRate)),
          row('reading the files sequentially', (run) => rate(run.readRate)),
          row('RabbitMQ, draining from a cold cache', () => rate(rabbitMq)),
        ],
      },
    ],
    charts: [],
    raw: { tasks, restSeconds, runs, rabbitMq },
  };
}

async function measure(rig: Rig, tasks: number, restSeconds: number) {
  await using open = new AsyncDisposableStack();
  const filled = [];
  for (const log of (['file', 'jetstream'] as const).filter((name) => name.includes(rig.match))) {
    rig.showProgress(`queueing on ${LOGS[log]}`);
    const brokers = open.use(await startBrokers(rig, log));
    filled.push({
      log,
      brokers,
      ...(await fill(brokers, tasks)),
      ...(await recover(rig, log, brokers, tasks)),
    });
  }
  rig.showProgress('resting');
  const rested = await Promise.all(
    filled.map(({ log, brokers }) => rest(rig, log, brokers, tasks, restSeconds)),
  );
  const runs = [];
  for (const [index, { brokers, ...run }] of filled.entries()) {
    rig.showProgress(`draining on ${LOGS[run.log]}`);
    runs.push({ ...run, ...rested[index]!, ...(await drain(rig, run.log, brokers, tasks)) });
  }
  return runs;
}

function times(ratio: number): string {
  return `${ratio.toFixed(2)} ×`;
}

function mib(bytes: number): string {
  return `${Math.round(bytes / 2 ** 20)} MiB`;
}

function rate(bytesPerSecond: number): string {
  return `${Math.round(bytesPerSecond / 1e6)} MB/s`;
}
