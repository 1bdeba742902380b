/** Runs a workload on the broker and the TypeScript SDK of one version. */
import type * as Sdk from '../../../src/client/index.ts';
import { freePort } from '../../support/network/ports.ts';
import { Sandbox, TIMEOUT_MS } from '../sandbox.ts';
import type { Version } from '../versions.ts';
import { CURRENT } from '../versions.ts';
import type { Action, Script, Task, Workload } from './generator.ts';
import { BUSY, PHASES } from './generator.ts';
import { behave, SUBTASKS } from './handler.ts';
import { leftAfter, WATCHDOG_MS } from './watchdog.ts';

/** The time between the last task and the stop of the broker. It is far below the interval of heartbeats. */
const QUIET_MS = 250;

/** What a version has made of a script. */
export interface Report {
  /** The first thing that did not happen while the busy worker was blocked, or while the broker was down, or at all. */
  readonly hang: string | undefined;
  /** The result or the error of each task that has ended, and its replay warnings. */
  readonly outcomes: Record<string, unknown>;
}

/** What the scripts of a run share. */
interface World {
  readonly sdk: typeof Sdk;
  /** With these, a release has the behaviour of this checkout. */
  readonly workOptions: object;
  readonly connect: () => Promise<Sdk.Hub>;
  readonly requester: Sdk.Hub;
  readonly patienceMs: number;
  readonly restart: Promise<void>;
  phase: (typeof PHASES)[number];
}

/**
 * Resolves with a report for each script.
 *
 * @param patienceMs after this time, a script notes a hang, unblocks its busy worker, and continues
 */
export async function run(version: Version, workload: Workload, patienceMs: number): Promise<Report[]> {
  await using sandbox = new Sandbox();
  await using hubs = new AsyncDisposableStack();
  const flags = Object.entries({
    '--grpc-port': await freePort(),
    '--delivery-backoff-initial-ms': 20,
    '--delivery-backoff-max-ms': workload.longestBackoffMs,
    // On a loaded machine, a late reconnection must not cost an attempt.
    '--session-grace-ms': TIMEOUT_MS,
  }).flatMap(([flag, value]) => [flag, String(value)]);
  const broker = await sandbox.serve(version.cli, ...flags);
  const sdk = await version.importSdk();
  const timeouts = { connectTimeoutMs: TIMEOUT_MS, publishTimeoutMs: TIMEOUT_MS };
  const connect = async (): Promise<Sdk.Hub> =>
    hubs.adopt(await sdk.connect({ address: broker.grpc, logger: false, ...timeouts }), (hub) =>
      hub.close({ graceMs: 0 }),
    );
  const { promise: restart, resolve: restarted } = Promise.withResolvers<void>();
  const workOptions = version === CURRENT ? {} : { defaults: '0.5' };
  const requester = await connect();
  const world: World = { sdk, workOptions, connect, requester, patienceMs, restart, phase: 'up' };
  await (await connect()).work(SUBTASKS, (task, context) => behave(sdk, task.json(), context, SUBTASKS));

  const runs = workload.scripts.map((script) => new ScriptRun(script, world));
  for (world.phase of PHASES) {
    if (world.phase === 'down') {
      // The broker's own timer orders the stop after the acks that it holds briefly.
      await world.requester.request({ to: SUBTASKS, payload: { kind: 'good' }, delay: QUIET_MS });
      await broker.stop(workload.signal);
    }
    if (world.phase === 'restarted') await sandbox.serve(version.cli, ...flags).then(() => restarted());
    await Promise.all(runs.map((one) => one.runPhase()));
  }
  return await Promise.all(runs.map((one) => one.report()));
}

class ScriptRun {
  private readonly script: Script;
  private readonly world: World;
  private readonly outcomes: Record<string, unknown> = {};
  private readonly workers = new Map<string, { hub: Sdk.Hub; worker: Sdk.Worker }>();
  private readonly closing = new Set<string>();
  private readonly tasks = new Map<string, Task & { runs: number; isParked: boolean; turn?: number }>();
  /** Set while the busy worker is blocked. */
  private gate: PromiseWithResolvers<void> | undefined;
  private hang: string | undefined;
  /** Whether tasks have not even ended without a blocked worker. */
  private isStuck = false;

  constructor(script: Script, world: World) {
    this.script = script;
    this.world = world;
  }

  async runPhase(): Promise<void> {
    for (const action of this.script[this.world.phase]) if (!this.isStuck) await this.perform(action);
  }

  async report(): Promise<Report> {
    const { outcomes, script, world } = this;
    await this.expectEnd('these workers did not close', () => [...this.closing]);
    for (const id of Object.keys(outcomes)) {
      const task = await world.requester.getTask({ mailbox: script.mailbox, id, includeHistory: true });
      outcomes[id] = { end: outcomes[id], warnings: task?.replayWarnings ?? [] };
    }
    return { hang: this.hang, outcomes };
  }

  private async perform(action: Action): Promise<void> {
    if (action.do === 'start') await this.start(action);
    else if (action.do === 'close') await this.close(action);
    else if (action.do === 'send') for (const task of action.tasks) this.send(task);
    else if (action.do === 'unblock') this.unblock();
    else await this.awaitTasks();
  }

  private async start({ worker: name, concurrency }: Action & { do: 'start' }): Promise<void> {
    const { mailbox } = this.script;
    const hub = await this.world.connect();
    const handler: Sdk.Handler = ({ id }, context) => this.handle(id, context, name);
    this.workers.set(name, {
      hub,
      worker: await hub.work(mailbox, handler, { concurrency, ...this.world.workOptions }),
    });
  }

  private async handle(id: string, context: Sdk.TaskContext, worker: string): Promise<unknown> {
    const task = this.tasks.get(id)!;
    task.runs++;
    if (task.serialKey !== undefined)
      task.turn ??= [...this.tasks.values()].filter(
        (one) => one.serialKey === task.serialKey && one.runs,
      ).length;
    if (task.kind === 'long' && this.gate) {
      if (worker !== BUSY) throw new this.world.sdk.RetryLater(5);
      task.isParked = true;
      await this.gate.promise;
    }
    return { value: await behave(this.world.sdk, task, context, worker), turn: task.turn };
  }

  private send(task: Task): void {
    const { id, maxAttempts, serialKey, affinityKey } = task;
    const { requester, sdk, restart } = this.world;
    const state = { ...task, runs: 0, isParked: false };
    this.tasks.set(id, state);
    if (task.kind === 'long') this.gate ??= Promise.withResolvers();
    const onQuestion = (): Promise<string> => {
      state.isParked = true;
      return restart.then(() => 'yes');
    };
    const input = { to: this.script.mailbox, id, maxAttempts, serialKey, affinityKey };
    void requester
      .request(input, task.kind === 'approval' ? { onQuestion } : {})
      .then(
        (result) => result.json(),
        (error: Error) => {
          if (!(error instanceof sdk.TaskFailedError)) this.hang ??= `the request ${id} has failed: ${error}`;
          // The further lines are a stack trace.
          return error.message.split('\n')[0];
        },
      )
      .then((outcome) => (this.outcomes[id] = outcome));
  }

  private unblock(): void {
    this.gate?.resolve();
    this.gate = undefined;
  }

  private async awaitTasks(): Promise<void> {
    const { phase } = this.world;
    // An approval needs a slot of its worker to continue, and that may be the busy one.
    const mayRest = ({ kind, isParked, runs, mayWaitAfter = Infinity }): boolean =>
      this.gate ? isParked || runs >= mayWaitAfter : kind === 'approval' && isParked && phase !== 'restarted';
    const pending = (): string[] =>
      [...this.tasks.values()]
        .filter((task) => !(task.id in this.outcomes) && !mayRest(task))
        .map(
          ({ id, kind, runs, maxAttempts }) =>
            `${id} (${kind}, ${runs} runs, maxAttempts ${maxAttempts ?? 5})`,
        );
    if (this.gate && (await this.expectEnd('beside the busy worker, these tasks did not end', pending)))
      return;
    this.unblock();
    this.isStuck = !(await this.expectEnd('these tasks did not end', pending, WATCHDOG_MS));
  }

  /** An idle worker has a grace period that it must not need. A busy one may need its broker, to requeue its tasks. */
  private async close({ worker: name, target }: Action & { do: 'close' }): Promise<void> {
    const { phase } = this.world;
    const closables = this.workers.get(name)!;
    const isIdle = closables.worker.running === 0;
    // A hub would end its session without requeuing, which costs the tasks an attempt.
    const what = isIdle ? target : 'worker';
    const { gate } = this;
    if (name === BUSY) this.gate = undefined;
    this.closing.add(name);
    void closables[what].close({ graceMs: isIdle ? 3_600_000 : 10 }).then(() => {
      this.closing.delete(name);
      if (name === BUSY) gate?.resolve();
    });
    if (phase === 'down' && !isIdle) return;
    await this.expectEnd(`${what}.close() did not end`, () =>
      this.closing.has(name) ? [`${name} (${isIdle ? 'idle' : 'with tasks'})`] : [],
    );
  }

  /** Resolves with whether `pending` has become empty. Only the first hang is waited for. */
  private async expectEnd(
    fault: string,
    pending: () => string[],
    patienceMs = this.hang ? 0 : this.world.patienceMs,
  ): Promise<boolean> {
    const left = await leftAfter(patienceMs, pending);
    if (left.length > 0) this.hang ??= `${this.world.phase}: ${fault}: ${left.join(', ')}`;
    return left.length === 0;
  }
}
