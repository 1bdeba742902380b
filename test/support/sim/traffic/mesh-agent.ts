import { fromBinary } from '@bufbuild/protobuf';
import type { Clock, Timer } from '../../../../src/std/clock.ts';
import type { ServerFrame } from '../../../../src/wire/gen/agenthub/v1/session_pb.ts';
import { ServerFrameSchema } from '../../../../src/wire/gen/agenthub/v1/session_pb.ts';
import { encodeFrame } from '../../../../src/wire/native/frames/client-frame.ts';
import { leaseHashOf } from '../../../../src/wire/native/frames/lease.ts';
import type { SeededRandom } from '../../random.ts';
import type { SocketCosts, SocketEvents } from '../fakes/socket.ts';
import { SimSocket } from '../fakes/socket.ts';
import type { Node } from '../node.ts';

// The constants of packages/go: conn.go, conn_failover.go and conn_silence.go.
const HEARTBEAT_MS = 3000;
const DIAL_MS = 5000;
const MAX_DIAL_FACTOR = 4;
const INITIAL_BACKOFF_MS = 100;
const MAX_BACKOFF_MS = 2000;
const QUICK_DIALS = 5;
const QUICK_DIAL_MS = 750;
const HEDGE_MS = 1500;
const QUICK_HEDGE_MS = 300;
const MAX_SPARES = 5;
const SILENCE_TICK_MS = 500;
const PAUSE_TICKS = 4;
const QUESTION_MS = 2000;

/** The capability whose tasks never end. */
export const LONG = 'type:long';

/** The world of a {@link MeshAgent}. */
export interface Mesh {
  /** The clock of the process of all agents. */
  readonly clock: Clock;
  readonly random: SeededRandom;
  readonly nodes: readonly Node[];
  readonly costs: SocketCosts;
  readonly size: number;
  started(task: string, agent: MeshAgent): void;
  /** Counts an event, such as the reason for a reconnection. */
  count(event: string): void;
}

type Frame = Parameters<typeof encodeFrame>[0];

/** An agent that connects like the Go SDK. It holds a long task, and answers each short task by sending one to another agent. */
export class MeshAgent {
  readonly name: string;
  /** Its recent connections, for error messages. */
  readonly history: string[] = [];
  isWelcomed = false;
  private readonly mesh: Mesh;
  private readonly first: number;
  private long: Uint8Array[] = [];
  /** Unacknowledged frames by batch, with the lease that each settles. */
  private readonly calls = new Map<bigint, { readonly frame: Frame; readonly lease?: Uint8Array }>();
  private batches = 0n;
  private sessionId = '';
  private incarnation = 0;
  private failures = 0;
  private quickLeft = 0;
  private lastDialMs = 0;
  private hasSeenDeath = false;
  private witness: Node | undefined;
  private socket: SimSocket | undefined;
  /** The sockets of this attempt to connect. Replacing the set cancels the timers of the attempt. */
  private sockets = new Set<SimSocket>();
  private heardAt = 0;
  private silentTicks = 0;
  private pausedTicks = 0;

  constructor(index: number, mesh: Mesh) {
    this.name = `a${index}`;
    this.mesh = mesh;
    this.first = index % mesh.nodes.length;
    this.dial();
  }

  publish(to = `agent:a${this.mesh.random.below(this.mesh.size)}`): void {
    const batch = ++this.batches;
    this.call({ publish: [{ batch, tasks: [{ to, id: `${this.name}-${batch}`, noReply: true }] }] });
  }

  private call(frame: Frame, lease?: Uint8Array): void {
    this.calls.set(this.batches, { frame, ...(lease && { lease }) });
    if (this.isWelcomed) this.send(frame);
  }

  private send(frame: Frame): void {
    this.socket?.send(encodeFrame(frame));
  }

  private after(ms: number, run: () => void): Timer {
    const { sockets } = this;
    return this.mesh.clock.after(ms, () => sockets === this.sockets && run());
  }

  private open(node: Node, events: SocketEvents): SimSocket {
    const socket = new SimSocket(node, this.mesh.clock, this.mesh.costs, events);
    this.sockets.add(socket);
    return socket;
  }

  private close(socket: SimSocket): void {
    if (this.sockets.delete(socket)) socket.close();
  }

  private dial(): void {
    const { nodes, clock } = this.mesh;
    const node = this.witness ?? nodes[(this.first + this.failures) % nodes.length]!;
    const isQuick = this.quickLeft > 0;
    this.witness = isQuick ? node : undefined;
    const dialedAt = clock.elapsed();
    const timeoutMs = isQuick
      ? Math.min(DIAL_MS, this.lastDialMs + QUICK_DIAL_MS)
      : DIAL_MS * Math.min(this.failures + 1, MAX_DIAL_FACTOR);
    this.after(timeoutMs, () => this.isWelcomed || this.reconnect('dial timeout'));
    const connect = (spares: number): void => {
      if (this.socket) return;
      const socket = this.open(node, {
        ready: () => this.hello(socket),
        receive: (bytes) => {
          const frame = fromBinary(ServerFrameSchema, bytes);
          if (frame.welcome) this.lastDialMs = clock.elapsed() - dialedAt;
          this.receive(frame, node);
        },
        closed: () => this.reconnect(node.processClock.isDead ? 'refused' : 'closed by the broker'),
      });
      if (spares > 0) this.after(this.hasSeenDeath ? QUICK_HEDGE_MS : HEDGE_MS, () => connect(spares - 1));
    };
    connect(MAX_SPARES);
  }

  private hello(socket: SimSocket): void {
    for (const other of this.sockets) if (other !== socket) this.close(other);
    this.socket = socket;
    this.note('hello');
    socket.openSession();
    const { sessionId, name } = this;
    this.send({
      hello: {
        ...{ sessionId, incarnation: ++this.incarnation, inFlight: this.leases() },
        ...{ attachmentsComplete: true, failsOverQuickly: true, settleAcksMayWaitBriefly: true },
      },
      attach: [
        { attachment: 1, mailbox: LONG, window: 1 },
        { attachment: 2, mailbox: `agent:${name}`, agent: name, window: 16 },
      ],
    });
  }

  private leases(): Uint8Array[] {
    return [...this.long, ...this.calls.values().flatMap(({ lease }) => (lease ? [lease] : []))];
  }

  private reconnect(reason: string): void {
    const { clock, random } = this.mesh;
    this.note(reason);
    this.mesh.count(reason);
    for (const socket of this.sockets) socket.close();
    this.sockets = new Set();
    this.socket = undefined;
    this.isWelcomed = false;
    const pauseMs = Math.min(INITIAL_BACKOFF_MS * 2 ** this.failures, MAX_BACKOFF_MS);
    if (reason === 'dead broker') this.quickLeft = QUICK_DIALS;
    else if (this.quickLeft > 0) this.quickLeft--;
    else this.failures++;
    clock.after(pauseMs * (1 - random.float() / 2), () => this.dial());
  }

  private note(event: string): void {
    this.history.push(`${event} at ${((this.mesh.clock.elapsed() / 1000) % 1000).toFixed(1)}`);
  }

  private receive(frame: ServerFrame, node: Node): void {
    const { mesh } = this;
    this.heardAt = mesh.clock.elapsed();
    this.silentTicks = 0;
    if (frame.welcome) this.welcomed(frame.welcome.sessionId, node);
    for (const { batch } of [...frame.publishAck, ...frame.settleAck]) this.calls.delete(batch);
    for (const { lease } of frame.abort) this.long = this.long.filter((held) => Buffer.compare(held, lease));
    for (const { attachment, lease, task } of frame.delivery) {
      if (attachment === 1) {
        this.long.push(lease);
        mesh.started(task!.id, this);
        continue;
      }
      mesh.count('short task');
      const settlements = [{ lease, verdict: { case: 'completed', value: {} } } as const];
      this.call({ settle: [{ batch: ++this.batches, settlements }] }, lease);
      this.publish();
    }
    if (frame.listInFlight) this.send({ inFlight: { leases: this.leases() } });
    if (frame.cutOff) this.ask(node);
    if (frame.goAway) this.reconnect('sent away');
  }

  private welcomed(sessionId: string, node: Node): void {
    this.note('welcome');
    this.sessionId = sessionId;
    this.isWelcomed = true;
    this.failures = this.quickLeft = this.pausedTicks = 0;
    this.witness = undefined;
    this.heartbeat();
    for (const { frame } of this.calls.values()) this.send(frame);
    this.watch(node);
  }

  private heartbeat(): void {
    const hash = this.long.reduce((bits, lease) => bits ^ leaseHashOf(lease, 0), 0) >>> 0;
    this.send({ heartbeat: { inFlight: this.long.length, hash } });
    this.after(HEARTBEAT_MS, () => this.heartbeat());
  }

  private watch(node: Node): void {
    this.after(SILENCE_TICK_MS, () => {
      if (this.mesh.clock.elapsed() - this.heardAt > 3 * HEARTBEAT_MS) return this.reconnect('no heartbeat');
      const isOverdue = this.silentTicks++ * SILENCE_TICK_MS > HEARTBEAT_MS;
      if (--this.pausedTicks < 0 && isOverdue) this.ask(node);
      this.watch(node);
    });
  }

  /** Asks the other broker, over a new connection, whether this one is dead. */
  private ask(node: Node): void {
    const witness = this.mesh.nodes.find((other) => other !== node)!;
    const isDead = (): boolean => witness.isBrokerLive(node) === false;
    const answered = (isConfirmed: boolean): void => {
      this.close(socket);
      this.pausedTicks = PAUSE_TICKS;
      if (!isConfirmed) return;
      this.hasSeenDeath = true;
      this.witness = witness;
      this.reconnect('dead broker');
    };
    const socket = this.open(witness, {
      ready: () => socket.call(isDead, answered),
      receive: () => {},
      closed: () => this.close(socket),
    });
    this.mesh.count('question');
    this.after(QUESTION_MS, () => this.close(socket));
  }
}
