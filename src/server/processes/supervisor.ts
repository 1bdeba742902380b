import type { PlacementRules } from '../../core/placement/rules.ts';
import type { Config } from '../../config/schema.ts';
import { backoff } from '../../std/backoff.ts';
import type { Clock, Random, Timer } from '../../std/clock.ts';
import { HubError, toHubError } from '../../std/errors.ts';
import type { Logger, LogThreshold } from '../../std/logger.ts';
import type { Answers, FromWorker, Question, Ready, ToWorker } from './messages.ts';
import { errorOf } from './messages.ts';

/** A handle to a child process. */
export interface WorkerProcess {
  readonly pid: number | undefined;
  /** Does nothing if the process has exited. */
  send(message: ToWorker): void;
  kill(): void;
}

/** Starts a process. `onMessage` gets its messages; `onExit` gets a description such as `exited with code 1`. */
export type Spawn = (said: (message: FromWorker) => void, ended: (how: string) => void) => WorkerProcess;

/** Options of a {@link Supervisor}. */
export interface SupervisorOptions {
  readonly config: Config;
  readonly spawn: Spawn;
  readonly clock: Clock;
  readonly random: Random;
  readonly logger: Logger;
  readonly threshold: LogThreshold;
  /** Called when a child that exited unexpectedly is being replaced. */
  readonly restarted: () => void;
}

/**
 * The state of a child:
 *
 * | state | its process | next state |
 * |---|---|---|
 * | `starting` | runs, but does not serve yet | `ready` |
 * | `ready` | serves | `down` if it exits unexpectedly, `gone` if all stop or drain |
 * | `down` | has exited | `starting`, after a back-off |
 * | `gone` | has exited, or was never started | `starting`, if a drain is cancelled |
 */
export type WorkerState = 'starting' | 'ready' | 'down' | 'gone';

/** Back-off between the exit of a child and its restart. */
const RESTART = { initialMs: 200, maxMs: 30_000 } as const;
/** Uptime after which the back-off is reset, in milliseconds. */
const CALM_MS = 60_000;
/** The timeout of a request to a child, in milliseconds: below that of probes, but longer for changes. */
const ANSWER_MS = 4000;
const CHANGE_MS = 10_000;
/** Time after the stop deadline before a child is killed, in milliseconds. */
const SPARE_MS = 5000;

interface Pending {
  readonly resolve: (value: never) => void;
  readonly reject: (error: HubError) => void;
  readonly timer: Timer;
}

interface Seat {
  readonly index: number;
  state: WorkerState;
  process: WorkerProcess | undefined;
  failures: number;
  readyAt: number;
  /** The error that the child reported before it exited. */
  fault: HubError | undefined;
  restart: Timer | undefined;
  readonly pending: Map<number, Pending>;
}

/**
 * Keeps the child processes running: restarts those that exit, with exponential back-off, and forwards requests to
 * them. During a drain, children that exit are not restarted, because they have nothing left to hand over.
 */
export class Supervisor {
  private readonly options: SupervisorOptions;
  private readonly seats: readonly Seat[];
  private phase: 'new' | 'starting' | 'running' | 'stopping' = 'new';
  private asked = 0;
  private drains = false;
  /** Settles the promise of `start`. */
  private started: { resolve(ready: readonly Ready[]): void; reject(error: HubError): void } | undefined;
  private readonly ready: Ready[] = [];
  private stopped: (() => void) | undefined;
  private stopping: Promise<void> | undefined;

  constructor(options: SupervisorOptions) {
    this.options = options;
    this.seats = Array.from({ length: options.config.workers }, (_, at) => ({
      index: at + 1,
      state: 'gone',
      process: undefined,
      failures: 0,
      readyAt: 0,
      fault: undefined,
      restart: undefined,
      pending: new Map(),
    }));
  }

  /** The state of each child, with its index. */
  get states(): readonly (readonly [index: number, state: WorkerState])[] {
    return this.seats.map(({ index, state }) => [index, state] as const);
  }

  /** Whether the children have been told to drain. */
  get draining(): boolean {
    return this.drains;
  }

  /**
   * Starts all children, and resolves when all of them are ready.
   *
   * @throws HubError of a child that can't start, after all have exited: the cause usually affects all of them.
   */
  start(): Promise<readonly Ready[]> {
    this.phase = 'starting';
    return new Promise((resolve, reject) => {
      this.started = { resolve, reject };
      for (const seat of this.seats) this.launch(seat);
    });
  }

  /**
   * Calls a method on one child.
   *
   * @throws HubError `unavailable` if the child is not ready or does not reply in time; otherwise the child's error.
   */
  ask<Q extends Question>(index: number, question: Q, rules?: PlacementRules): Promise<Answers[Q]> {
    const seat = this.seats[index - 1];
    if (seat?.state !== 'ready') {
      return Promise.reject(new HubError('unavailable', `worker ${index} is not ready; try again`));
    }
    const id = ++this.asked;
    const ms = question === 'place' ? CHANGE_MS : ANSWER_MS;
    return new Promise((resolve, reject) => {
      const timer = this.options.clock.after(ms, () => {
        seat.pending.delete(id);
        reject(new HubError('unavailable', `worker ${index} has not responded within ${ms / 1000} s`));
      });
      seat.pending.set(id, { resolve, reject, timer });
      seat.process?.send({ kind: 'ask', id, question, rules });
    });
  }

  /** Calls a method on all ready children, and fails if one of the calls fails. */
  askAll<Q extends Question>(question: Q): Promise<(readonly [index: number, answer: Answers[Q]])[]> {
    return Promise.all(
      this.serving().map(async ({ index }) => [index, await this.ask(index, question)] as const),
    );
  }

  /** Calls a method on all ready children, and leaves out the calls that fail. */
  async askThose<Q extends Question>(question: Q): Promise<(readonly [index: number, answer: Answers[Q]])[]> {
    const said = await Promise.allSettled(
      this.serving().map(async ({ index }) => [index, await this.ask(index, question)] as const),
    );
    return said.flatMap((each) => (each.status === 'fulfilled' ? [each.value] : []));
  }

  /** The index of a ready child. @throws HubError `unavailable` if there is none. */
  any(): number {
    const seat = this.serving()[0];
    if (seat === undefined) throw new HubError('unavailable', 'no worker is ready; try again');
    return seat.index;
  }

  /** Starts or cancels the drain of all children. Resolves when the ready ones have confirmed it. */
  async drain(draining: boolean): Promise<void> {
    this.drains = draining;
    for (const seat of this.seats) {
      if (draining && seat.state === 'down') {
        seat.restart?.cancel();
        seat.state = 'gone';
      } else if (!draining && seat.state === 'gone' && this.phase === 'running') {
        this.launch(seat);
      }
    }
    await this.askAll(draining ? 'drain' : 'undrain');
  }

  /** Sets the log level of all children. */
  setLevel(level: LogThreshold['level']): void {
    for (const { process } of this.seats) process?.send({ kind: 'logLevel', level });
  }

  /** Stops all children gracefully, and kills those that take too long. Resolves when all have exited. */
  stop(): Promise<void> {
    this.stopping ??= this.end();
    return this.stopping;
  }

  private end(): Promise<void> {
    this.phase = 'stopping';
    const late = this.options.clock.after(this.options.config.stop.deadlineMs + SPARE_MS, () => {
      for (const { index, process } of this.seats) {
        if (process === undefined) continue;
        this.options.logger.error({ worker: index }, 'a worker did not stop in time; killing it');
        process.kill();
      }
    });
    return new Promise((resolve) => {
      this.stopped = () => {
        late.cancel();
        resolve();
      };
      for (const seat of this.seats) {
        seat.restart?.cancel();
        seat.process?.send({ kind: 'stop' });
      }
      this.checkStopped();
    });
  }

  private serving(): readonly Seat[] {
    return this.seats.filter(({ state }) => state === 'ready');
  }

  private launch(seat: Seat): void {
    const { spawn, config, threshold } = this.options;
    seat.state = 'starting';
    seat.fault = undefined;
    const process = spawn(
      (message) => this.hear(seat, message),
      (how) => this.ended(seat, how),
    );
    seat.process = process;
    process.send({ kind: 'start', index: seat.index, config, level: threshold.level });
  }

  private hear(seat: Seat, message: FromWorker): void {
    switch (message.kind) {
      case 'ready':
        return this.becomes(seat, message);
      case 'failed':
        seat.fault = errorOf(message.error);
        return;
      case 'drains':
        this.drain(message.draining).catch((error: unknown) => {
          this.options.logger.warn(
            { error: toHubError(error).message },
            'not all workers confirmed the drain',
          );
        });
        return;
      case 'answer':
        return this.settle(seat, message.id, ({ resolve }) => resolve(message.value as never));
      case 'refusal':
        return this.settle(seat, message.id, ({ reject }) => reject(errorOf(message.error)));
    }
  }

  private settle(seat: Seat, id: number, how: (pending: Pending) => void): void {
    const pending = seat.pending.get(id);
    if (pending === undefined) return;
    seat.pending.delete(id);
    pending.timer.cancel();
    how(pending);
  }

  private becomes(seat: Seat, ready: Ready): void {
    seat.state = 'ready';
    seat.readyAt = this.options.clock.now();
    // The drain began while this child was starting.
    if (this.drains) this.ask(seat.index, 'drain').catch(() => {});
    if (this.phase !== 'starting') return;
    this.ready.push(ready);
    if (this.ready.length < this.seats.length) return;
    this.phase = 'running';
    this.started?.resolve(this.ready);
  }

  private ended(seat: Seat, how: string): void {
    const { clock, random, logger, restarted } = this.options;
    const { fault, process, index } = seat;
    const calm = seat.state === 'ready' && clock.now() - seat.readyAt >= CALM_MS;
    seat.process = undefined;
    seat.state = 'gone';
    for (const id of [...seat.pending.keys()]) {
      const gone = new HubError('unavailable', `worker ${index} has exited; try again`);
      this.settle(seat, id, ({ reject }) => reject(gone));
    }
    const about = { worker: index, pid: process?.pid, ...(fault ? { error: fault.message } : {}) };
    switch (this.phase) {
      case 'stopping':
        return this.checkStopped();
      case 'new':
      case 'starting':
        return this.refuse(fault ?? new HubError('internal', `worker ${index} ${how} before it was ready`));
      case 'running':
        break;
    }
    if (this.drains) {
      logger.warn(about, `a worker ${how} while draining; it is not restarted`);
      return;
    }
    seat.failures = calm ? 1 : seat.failures + 1;
    const ms = Math.round(backoff(seat.failures, RESTART, random.float()));
    logger.error({ ...about, againMs: ms }, `a worker ${how}; restarting it`);
    restarted();
    seat.state = 'down';
    seat.restart = clock.after(ms, () => this.launch(seat));
  }

  private refuse(error: HubError): void {
    this.phase = 'stopping';
    this.stopped = () => this.started?.reject(error);
    for (const { process } of this.seats) process?.kill();
    this.checkStopped();
  }

  private checkStopped(): void {
    if (this.seats.every(({ process }) => process === undefined)) this.stopped?.();
  }
}
