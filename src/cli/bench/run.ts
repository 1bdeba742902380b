import { randomBytes } from 'node:crypto';
import { writeFileSync } from 'node:fs';
import type { Command } from 'commander';
import type { Hub } from '../../client/index.ts';
import type { Timer } from '../../std/clock.ts';
import { HubError } from '../../std/errors.ts';
import { Broker } from '../../wire/gen/agenthub/v1/broker_pb.ts';
import type { Cli } from '../cli.ts';
import { BadOutcome } from '../failure.ts';
import { count, rate } from '../output/format.ts';
import { Progress } from '../output/progress.ts';
import { aborted } from '../terminal.ts';
import { CachingCli } from './caching-cli.ts';
import { checkOpenFiles, connectAll } from './connections.ts';
import { Load } from './load.ts';
import type { BenchPlan } from './plan.ts';
import { reportText, reportView, describeFaults } from './report.ts';
import { drawAll } from './svg.ts';
import { Timeline } from './timeline.ts';
import { Timings } from './timings.ts';

const PROGRESS_MS = 100;

/**
 * Runs a benchmark, and prints a report.
 *
 * @param plot file for a chart
 * @throws BadOutcome if tasks were lost, duplicated or out of order, or results were wrong; HubError `cancelled` if it was interrupted before it
 *   had begun.
 */
export async function runBench(
  { terminal, clock, version }: Cli,
  command: Command,
  plan: BenchPlan,
  plot: string | undefined,
): Promise<void> {
  const cli = new CachingCli(terminal, clock, version);
  const output = cli.output(command);
  checkOpenFiles(plan);
  // Called first: if the caller lacks this permission, the whole run would end without a report.
  using broker = cli.caller(command);
  const cluster = await broker.call(Broker.method.describeCluster, {});
  using interruption = terminal.untilInterrupted();
  const { signal } = interruption;
  const interrupted = aborted(signal);
  const proxy = plan.breakMs > 0 ? await cli.startFaultProxy(command) : undefined;
  const options = proxy === undefined ? {} : { through: proxy.address };
  const hubs: Hub[] = [];
  let breaking: Timer | undefined;
  try {
    await connectAll(hubs, plan.sessions, () => cli.connect(command, '', options), signal);
    const timings = new Timings(clock);
    const timeline = new Timeline();
    const load = new Load({
      plan,
      run: `bench-${randomBytes(3).toString('hex')}`,
      hubs,
      clock,
      timings,
      timeline,
    });
    // Attaching blocks while no broker owns the mailboxes, so it must be interruptible.
    if (!signal.aborted) await Promise.race([load.attach(), interrupted]);
    if (signal.aborted) throw new HubError('cancelled', 'interrupted before the benchmark started');
    signal.addEventListener('abort', () => load.interrupt());
    const faultsEndAt = clock.now() + plan.warmupMs + plan.durationMs;
    const breakOne = (): void => {
      // Stop breaking connections at the end, so that the last tasks can arrive.
      if (clock.now() >= faultsEndAt) return;
      proxy?.break();
      breaking = clock.after(plan.breakMs, breakOne);
    };
    if (proxy !== undefined) breaking = clock.after(plan.breakMs, breakOne);
    await runWithProgress(load, plan, cli);
    breaking?.cancel();
    await load.detach();
    timeline.end();
    if (plot !== undefined) writeFileSync(plot, drawAll(timeline.charts()));
    const outcome = { plan, cluster, load, timings, timeline, broken: proxy?.broken ?? 0 };
    if (output.json) output.document(reportView(outcome));
    else output.formatted(reportText(outcome, output));
    const faults = describeFaults(load.ledger.totals());
    if (faults !== '') throw new BadOutcome(faults);
  } finally {
    breaking?.cancel();
    await Promise.all(hubs.map((hub) => hub.close()));
    proxy?.close();
  }
}

/** Runs the load, and shows its progress. */
async function runWithProgress(load: Load, plan: BenchPlan, { clock, terminal }: Cli): Promise<void> {
  using progress = new Progress(terminal.stderr, 'bench', plan.warmupMs + plan.durationMs);
  const startMs = clock.now();
  const update = (): void => {
    const { accepted, ended, inFlight } = load.ledger;
    const ms = clock.now() - startMs;
    const speed = rate((ended / ms) * 1000);
    progress.update(ms, `${count(accepted)} accepted  ${speed}/s  ${count(inFlight)} in flight`);
    timer = clock.after(PROGRESS_MS, update);
  };
  let timer = clock.after(PROGRESS_MS, update);
  await load.run().finally(() => timer.cancel());
}
