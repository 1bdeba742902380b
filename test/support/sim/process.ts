import { Broker } from '../../../src/broker/broker.ts';
import type { BrokerOptions } from '../../../src/broker/broker-options.ts';
import { LocalCluster } from '../../../src/cluster/local.ts';
import type { SessionSettings } from '../../../src/api/sessions/session.ts';
import { FEATURE_LEVEL } from '../../../src/wire/feature-level.ts';
import { Session } from '../../../src/api/sessions/session.ts';
import { Backpressure } from '../../../src/api/sessions/backpressure.ts';
import type { History } from '../../../src/history/history.ts';
import type { Log } from '../../../src/log/log.ts';
import { createAcceptor } from '../brokers/api.ts';
import { Metrics } from '../../../src/obs/metrics.ts';
import type { Clock, Random } from '../../../src/std/clock.ts';
import type { HubError } from '../../../src/std/errors.ts';
import type { Logger } from '../../../src/std/logger.ts';
import { strictLogger } from '../strict-logger.ts';
import { InvariantViolation } from './checkers/ledger.ts';
import type { SimBlobStore } from './fakes/blob-store.ts';
import type { SimConnection } from './fakes/connection.ts';
import { serve } from './fakes/connection.ts';
import { ProcessClock } from './fakes/process-clock.ts';
import type { Tap } from './checkers/shadows.ts';
import { TappedLog } from './checkers/shadows.ts';

const STOP_CHECK_MS = 5;

export interface ProcessOptions {
  readonly clock: Clock;
  readonly random: Random;
  readonly logger: Logger;
  readonly tap: Tap;
  readonly broker: Omit<
    BrokerOptions,
    'cluster' | 'links' | 'log' | 'clock' | 'random' | 'logger' | 'metrics' | 'memory' | 'failed'
  >;
  readonly session: SessionSettings;
  /** Opens the history. Default: there is none. */
  readonly history?: (processClock: Clock) => History | undefined;
  /** Default: the log has no blobs. */
  readonly blobs?: SimBlobStore | undefined;
  /** Opens the log, or creates it. */
  readonly open: (
    processClock: ProcessClock,
    done: (error: HubError | undefined, log: Log | undefined) => void,
  ) => void;
  /** Called when the broker is ready. */
  readonly ready: (processClock: ProcessClock) => void;
  /** Called when the broker has stopped, with an error or on request. */
  readonly ended: (error: HubError | undefined) => void;
}

/** Settings of a small broker, for simulations that are not about them. Tasks are kept for `keptMs`. */
export function smallBroker(graceMs: number, keptMs: number) {
  return {
    broker: {
      limits: {
        taskBytes: 1024,
        batchTasks: 100,
        mailboxes: 1000,
        mailboxDepth: 10_000,
        mailboxBytes: 1024 * 1024,
        memoryHighWaterBytes: Infinity,
      },
      retention: {
        taskMs: keptMs,
        resultMs: keptMs,
        deadLetterMs: keptMs,
      },
      graceMs,
      tickMs: 2,
    },
    session: {
      version: 'sim',
      heartbeatMs: 3000,
      timeoutMs: 10_000,
      graceMs,
      maxWindow: 100,
      maxAttachments: 100,
      maxAgents: 100,
      frameBytes: 1024 * 1024,
      taskBytes: 1024,
      batchTasks: 100,
    },
  };
}

/** An exception in an owner, as the violation that ends a simulation. */
export function asViolation(error: Error): InvariantViolation {
  return error instanceof InvariantViolation
    ? error
    : new InvariantViolation(`an owner has failed: ${error.stack}`);
}

/** A broker process, wired like `src/server`, but without ports. */
export class Process {
  readonly processClock: ProcessClock;
  broker: Broker | undefined;
  log: Log | undefined;
  private serve: ((connection: SimConnection) => void) | undefined;
  private readonly options: ProcessOptions;
  private readonly connections = new Set<SimConnection>();
  private stopping = false;

  constructor(options: ProcessOptions) {
    this.options = options;
    this.processClock = new ProcessClock(options.clock);
    options.open(this.processClock, (error, log) => {
      if (this.processClock.isDead) return;
      if (!log) this.options.ended(error);
      else
        this.start(
          new TappedLog(log, this.processClock, options.tap, options.blobs?.open(this.processClock)),
        );
    });
  }

  get ready(): boolean {
    return this.broker?.phase === 'ready' && this.broker.shards.pendingCount === 0;
  }

  private start(log: Log): void {
    const { random, logger, session, ready, ended } = this.options;
    const clock = this.processClock;
    this.log = log;
    this.broker = new Broker({
      ...this.options.broker,
      cluster: new LocalCluster(
        {
          id: 'sim',
          address: '',
          joinedAt: clock.now(),
          version: '',
          level: FEATURE_LEVEL,
          draining: false,
          pool: 'default',
        },
        clock,
      ),
      history: this.options.history?.(clock),
      log,
      clock,
      random,
      logger: strictLogger(logger, asViolation),
      metrics: new Metrics({ clock, taskTypes: 10 }),
      memory: () => (random.float() < 0.1 ? 2 : 0),
      failed: ended,
    });
    const { broker } = this;
    const acceptor = createAcceptor({
      broker,
      clock,
      random,
      settings: session,
      maxSessions: 1000,
    });
    const backpressure = new Backpressure(broker.overload, clock);
    this.serve = (connection) => serve(connection, acceptor, backpressure);
    broker.start(() => {
      this.watch();
      ready(this.processClock);
    });
  }

  private watch(): void {
    this.processClock.after(this.options.session.heartbeatMs, () => {
      for (const session of this.sessions()) session.checkAlive(this.processClock.now());
      this.watch();
    });
  }

  *sessions(): Generator<Session> {
    for (const session of this.broker?.sessions.values() ?? []) if (session instanceof Session) yield session;
  }

  /** Accepts a client's connection. Returns false if the broker is not listening. */
  accept(connection: SimConnection): boolean {
    if (!this.serve || this.processClock.isDead || this.broker?.phase !== 'ready') return false;
    this.connections.add(connection);
    this.serve(connection);
    return true;
  }

  /** Kills the process. */
  kill(clientsNoticeMs: () => number): void {
    this.processClock.end();
    for (const connection of this.connections) connection.orphan(clientsNoticeMs());
  }

  /** Stops gracefully, like `RunningServer.stop`. */
  stop(deadlineMs: number): void {
    const { broker, processClock, options } = this;
    if (this.stopping || !broker || broker.phase !== 'ready') return;
    this.stopping = true;
    const until = options.clock.now() + deadlineMs;
    broker.evacuate('the broker is stopping', deadlineMs);
    const end = (): void => {
      const isWorking = broker.leases() > 0 && broker.sessions.connected > 0;
      if ((isWorking || !broker.settled) && options.clock.now() < until)
        return void processClock.after(STOP_CHECK_MS, end);
      for (const session of this.sessions()) session.close();
      broker.stop();
      options.ended(undefined);
    };
    end();
  }
}
