import type { ClusterInfo, NatsConnection, StreamInfo } from 'nats';
import type { Clock, Timer } from '../std/clock.ts';
import type { ConnectionMonitor, NatsAccess, NatsRole } from './connection.ts';
import { serverOf, watchConnection } from './connection.ts';
import { API, fromNatsError } from './errors.ts';
import { ProbeConnections } from './probe-connections.ts';
import { hasQuorum } from './replicas.ts';
import { ServerHealth } from './server-health.ts';
import { ServerProblems } from './server-problems.ts';
import { SlowDisks } from './slow-disks.ts';
import { SlowLeaders } from './slow-leaders.ts';

/** The interval of the probes, and the time in which an answer is timely, in milliseconds. */
const ROUND_MS = 1000;
/** A longer round counts against no server, because this process was too slow to read the answers. */
const MAX_ROUND_MS = 1500;
/** How long a late answer is awaited, in milliseconds. */
const PROBE_TIMEOUT_MS = 5000;
/** After a server has missed so many rounds, all servers are probed. */
const SUSPECT_ROUNDS = 2;
/** The rounds between attempts to connect to the servers that don't answer. */
const REDIAL_ROUNDS = 4;
/** After so many missed rounds, a server is reported even if no other one answers. No election takes that long. */
const REPORT_ROUNDS = 15;

/** Options of {@link ServerMonitor}. */
export interface ServerMonitorOptions extends NatsAccess {
  /** The stream whose leader answers the probes. */
  readonly stream: string;
  readonly clock: Clock;
}

interface Monitored {
  readonly role: NatsRole;
  readonly nats: NatsConnection;
  isConnected: boolean;
}

interface Round {
  readonly beganAt: number;
  readonly probed: Set<string>;
  readonly answered: Set<string>;
  /** The suspect servers that have answered a ping in time. */
  readonly near: Set<string>;
}

interface ProbeResponse {
  readonly cluster?: ClusterInfo;
  readonly error?: { readonly err_code?: number };
}

/**
 * Moves a process's connections away from a NATS server that answers pings, but does not reach JetStream's majority in time.
 * Each second, it asks for the state of one stream through every server in use.
 */
export class ServerMonitor implements ConnectionMonitor {
  readonly problems: ServerProblems;
  readonly disks: SlowDisks;
  readonly #options: ServerMonitorOptions;
  readonly #health = new ServerHealth();
  readonly #connections = new Set<Monitored>();
  readonly #probes: ProbeConnections;
  readonly #slowLeaders: SlowLeaders;
  #round: Round;
  /** Whether this process was too slow in the last round to judge a server. */
  #isBusy = false;
  #suspectRounds = 0;
  /** The stream's leader, if the stream has replicas. Without replicas, an answer does not tell where the majority is. */
  #leader: string | undefined;
  /** The servers that store the stream. */
  #peers: ReadonlySet<string> = new Set();
  /** Whether a majority of the servers is near, but gets late answers from the leader. */
  #isLeaderFar = false;
  #isBusToMove = false;
  #timer: Timer | undefined;

  constructor(options: ServerMonitorOptions) {
    this.#options = options;
    this.problems = new ServerProblems(options.clock, options.logger);
    this.disks = new SlowDisks(options.clock, options.logger);
    this.#probes = new ProbeConnections(options);
    this.#slowLeaders = new SlowLeaders(options.logger);
    this.#round = this.#beginRound();
  }

  add(role: NatsRole, nats: NatsConnection): void {
    const connection = { role, nats, isConnected: true };
    this.#connections.add(connection);
    void watchConnection(nats, {
      lost: () => (connection.isConnected = false),
      restored: () => (connection.isConnected = true),
    });
    void nats.closed().then(() => this.#connections.delete(connection));
  }

  isAtBadServer(nats: NatsConnection): boolean {
    return this.#timer !== undefined && this.#leader !== undefined && this.#health.isBad(serverOf(nats));
  }

  async observeLeader(nats: NatsConnection, request: Promise<StreamInfo>): Promise<void> {
    const { clock } = this.#options;
    try {
      // The ping waits behind the same backlog as the answer.
      const [{ config, cluster }, pongAt] = await Promise.all([
        request,
        nats.flush().then(() => clock.elapsed()),
      ]);
      if (!cluster?.leader || this.#isBusy || this.#isLeaderFar || !this.isHealthy) return;
      this.#observeAnswer(nats, config.name, cluster.leader, clock.elapsed() - pongAt > ROUND_MS);
    } catch {
      // NATS itself replaces a leader that does not answer at all.
    }
  }

  /** Whether all connections get timely answers, or the leader is to blame. Tasks don't need the history's connection. */
  get isHealthy(): boolean {
    const isServed = ({ role, nats, isConnected }: Monitored): boolean =>
      role === 'history' ||
      (isConnected && (this.#isLeaderFar || this.#health.missedRounds(serverOf(nats)) === 0));
    return this.#timer === undefined || this.#connections.values().every(isServed);
  }

  /** For how long the server of the bus has given no answer at all, in milliseconds. */
  get busCutOffMs(): number {
    const bus = this.#connected().find(({ role }) => role === 'bus');
    if (!bus || this.#leader === undefined || this.#timer === undefined) return 0;
    return this.#health.silentRounds(serverOf(bus.nats)) * ROUND_MS;
  }

  /** Reconnects the bus at the end of this round, if it is not at the leader's server, and that server can be reached. */
  moveBusToLeader(): void {
    this.#isBusToMove = true;
  }

  stop(): void {
    this.#timer?.cancel();
    this.#timer = undefined;
    this.#probes.close();
  }

  #connected(): Monitored[] {
    return [...this.#connections].filter(({ isConnected, nats }) => isConnected && !nats.isClosed());
  }

  #beginRound(): Round {
    const { clock } = this.#options;
    const round = {
      beganAt: clock.elapsed(),
      probed: new Set<string>(),
      answered: new Set<string>(),
      near: new Set<string>(),
    };
    for (const nats of [...this.#connected().map((one) => one.nats), ...this.#probes.list()]) {
      const server = serverOf(nats);
      // One connection may have a backlog, so a suspect server is probed through all.
      const isSuspect = this.#health.missedRounds(server) > 0;
      if (round.probed.has(server) && !isSuspect) continue;
      round.probed.add(server);
      void this.#probe(nats, server, round);
      if (isSuspect)
        nats.flush().then(
          () => round.near.add(server),
          () => {},
        );
    }
    this.#timer = clock.after(ROUND_MS, () => {
      this.#isBusy = clock.elapsed() - round.beganAt > MAX_ROUND_MS;
      if (!this.#isBusy) this.#endRound();
      this.#round = this.#beginRound();
    });
    return round;
  }

  async #probe(nats: NatsConnection, server: string, round: Round): Promise<void> {
    const subject = `$JS.API.STREAM.INFO.${this.#options.stream}`;
    try {
      const response = await nats.request(subject, undefined, { timeout: PROBE_TIMEOUT_MS });
      const { cluster, error } = response.json<ProbeResponse>();
      // Before the first broker has created the stream, the leader of the whole cluster answers.
      if (error ? error.err_code !== API.noStream : !hasQuorum(cluster)) return;
      round.answered.add(server);
      this.#health.heard(server);
      this.#leader = cluster?.replicas?.length ? cluster.leader : undefined;
      this.#peers = new Set([
        cluster?.leader ?? server,
        ...(cluster?.replicas ?? []).map(({ name }) => name),
      ]);
      this.problems.observe(cluster);
    } catch (error) {
      const { code, message } = fromNatsError(error, `requesting ${subject}`);
      if (code !== 'permission' || this.#timer === undefined) return;
      this.#options.logger.warn(
        { error: message },
        'connections will not leave a NATS server that is cut off',
      );
      this.stop();
    }
  }

  #endRound(): void {
    const { probed, answered } = this.#round;
    this.#health.endRound(probed, answered);
    const connected = this.#connected();
    const splitBus = connected.find(
      ({ role, nats }) => this.#isBusToMove && role === 'bus' && this.#isAwayFromLeader(nats),
    );
    this.#isBusToMove = false;
    this.#judgeLeader(connected);
    this.#reportProblems();
    this.#probeAllIf(splitBus !== undefined || this.#hasSuspects(connected));
    // If the leader steps down, the connections are at the right servers.
    if (this.#isLeaderFar && !this.#slowLeaders.isForbidden) return;
    for (const connection of connected) {
      // A server that was not probed in this round may have recovered.
      if (probed.has(serverOf(connection.nats)) && this.isAtBadServer(connection.nats))
        this.#leave(
          connection,
          'a connection leaves a NATS server through which JetStream does not answer in time',
        );
      else if (connection === splitBus && this.#health.isAnswering(this.#leader!))
        this.#leave(
          connection,
          "the bus leaves its NATS server, because brokers don't hear each other; check that server's routes",
        );
    }
  }

  #judgeLeader(connected: readonly Monitored[]): void {
    const { probed, near, answered } = this.#round;
    const leader = this.#leader;
    const isLate = (server: string): boolean =>
      server !== leader && this.#health.silentRounds(server) <= SUSPECT_ROUNDS;
    // A cluster may have more servers than the stream has replicas.
    const servers = probed.union(this.#peers).size;
    this.#isLeaderFar =
      leader !== undefined && 2 * [...near.difference(answered)].filter(isLate).length > servers;
    // The other roles log a refusal as a fault.
    const via = connected.find(({ role }) => role === 'writing');
    if (via && leader !== undefined)
      this.#observeAnswer(via.nats, this.#options.stream, leader, this.#isLeaderFar);
  }

  /** A late leader stays if its successor would be no faster. */
  #observeAnswer(nats: NatsConnection, stream: string, leader: string, isLate: boolean): void {
    this.#slowLeaders.observe(nats, stream, leader, isLate && this.disks.commitMs === 0);
  }

  #reportProblems(): void {
    const { probed, answered } = this.#round;
    const health = this.#health;
    for (const server of probed) {
      const isUnresponsive = health.isBad(server) || health.missedRounds(server) >= REPORT_ROUNDS;
      if (answered.has(server)) this.problems.clear(server, 'unresponsive');
      else if (isUnresponsive && !this.#isLeaderFar) this.problems.report(server, 'unresponsive');
    }
  }

  /** A server that all connections have left stays suspect, so that it is reported for as long as its problem lasts. */
  #hasSuspects(connected: readonly Monitored[]): boolean {
    if (connected.some(({ nats }) => this.#health.missedRounds(serverOf(nats)) >= SUSPECT_ROUNDS))
      return true;
    // The account may have no room for both the probes and a lost connection.
    if (connected.length < this.#connections.size) return false;
    return this.problems.list().some(({ problem }) => problem === 'unresponsive');
  }

  #isAwayFromLeader(nats: NatsConnection): boolean {
    return this.#leader !== undefined && serverOf(nats) !== this.#leader;
  }

  #probeAllIf(isSuspect: boolean): void {
    const clustered = this.#connected().flatMap(({ nats }) =>
      nats.info?.cluster === undefined ? [] : [nats],
    );
    if (!isSuspect || clustered.length === 0) {
      this.#suspectRounds = 0;
      this.#probes.close();
    } else if (this.#suspectRounds++ % REDIAL_ROUNDS === 0) {
      this.#probes.refresh(clustered, (nats) => this.#health.isAnswering(serverOf(nats)));
    }
  }

  #leave({ role, nats }: Monitored, message: string): void {
    this.#options.logger.warn(
      { connection: role, server: serverOf(nats), bucketLeader: this.#leader },
      message,
    );
    // It fails only if the connection is closing.
    nats.reconnect().catch(() => {});
  }
}
