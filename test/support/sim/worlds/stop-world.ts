import { fromBinary } from '@bufbuild/protobuf';
import type { Connection } from '../../../../src/api/sessions/connection.ts';
import { stopSessions } from '../../../../src/broker/drain/graceful-stop.ts';
import { silent } from '../../../../src/std/logger.ts';
import type { ServerFrame } from '../../../../src/wire/gen/agenthub/v1/session_pb.ts';
import { ServerFrameSchema } from '../../../../src/wire/gen/agenthub/v1/session_pb.ts';
import { TaskSchema } from '../../../../src/wire/gen/agenthub/v1/task_pb.ts';
import { encodeFrame } from '../../../../src/wire/native/frames/client-frame.ts';
import { VirtualClock } from '../../clock.ts';
import { SeededRandom } from '../../random.ts';
import { InvariantViolation } from '../checkers/ledger.ts';
import type { SimConnection } from '../fakes/connection.ts';
import { ReplicatedLog } from '../fakes/replicated-log.ts';
import { SimBus } from '../fakes/sim-bus.ts';
import { SimStore } from '../fakes/sim-store.ts';
import { Node } from '../node.ts';
import { smallBroker } from '../process.ts';

/** The clients send no heartbeats. */
const SESSION = { ...smallBroker(2000, 3_600_000).session, timeoutMs: 3_600_000 };
const BROKER = smallBroker(2000, 3_600_000).broker;
const SUBSCRIBERS = ['s0', 's1', 's2', 's3', 's4', 's5'];
const LISTENERS = ['l0', 'l1'];
const DEADLINE_MS = 20_000;
const RECONNECT_MS = 200;
const PUBLISH_MS = 10;

type ClientFrame = Parameters<typeof encodeFrame>[0];

/**
 * Runs a seed in which one broker or all of them stop gracefully, some after a drain, while tasks are published to
 * plain subscribers and to listeners. Nothing fails, so every acknowledged task must arrive.
 *
 * @throws InvariantViolation
 */
export function runPlannedStops(seed: number, trace: (line: string) => void = () => {}): void {
  new StopWorld(seed, trace).run();
}

class StopWorld {
  private readonly random: SeededRandom;
  private readonly clock: VirtualClock;
  private readonly bus: SimBus;
  private readonly store: SimStore;
  private readonly log: ReplicatedLog;
  private readonly trace: (line: string) => void;
  private readonly nodes: Node[] = [];
  private readonly acknowledged = new Set<string>();
  private readonly received = new Set<string>();
  /** The longest time that a client takes to accept a write, in milliseconds. */
  private readonly readMs: number;
  private readonly size: number;
  private isPublishing = true;

  constructor(seed: number, trace: (line: string) => void) {
    const random = (this.random = new SeededRandom(seed));
    const clock = (this.clock = new VirtualClock({ random: () => random.float() }));
    const busMs = 1 + random.below(60);
    this.trace = trace;
    this.size = seed % 3 === 0 ? 1 : 3;
    this.readMs = 1 + random.below(300);
    this.bus = new SimBus(random, () => random.float() * busMs);
    this.store = new SimStore(clock, random);
    this.log = new ReplicatedLog({ clock, shards: 3, maxBytesPerShard: 2 ** 24, stored: () => {} });
  }

  run(): void {
    const { clock, random } = this;
    for (let count = 0; count < this.size; count++) this.startNode();
    clock.advance(5000);
    for (const agent of SUBSCRIBERS) this.subscribe(agent);
    for (const agent of LISTENERS) this.listen(agent);
    this.publish();
    for (let round = 0; round < 2; round++) {
      clock.advance(1000 + random.below(2000));
      const ready = this.nodes.filter((node) => node.ready);
      // The processes of one broker with workers all stop at once.
      const leaving = random.chance(0.25) ? ready : [ready[random.below(ready.length)]!];
      if (random.chance(0.5)) {
        for (const node of leaving) node.drain(DEADLINE_MS);
        clock.advance(random.below(1500));
      }
      for (const node of leaving) this.stop(node);
      this.await(() => leaving.every(({ processClock }) => processClock.isDead), 'a broker does not stop');
      const started = leaving.map(() => this.startNode());
      this.await(() => started.every((node) => node.ready), 'a broker does not start');
    }
    this.isPublishing = false;
    clock.advance(1000);
    const lost = (): string[] => [...this.acknowledged.difference(this.received)];
    for (let seconds = 0; seconds < 60 && lost().length > 0; seconds++) clock.advance(1000);
    if (this.acknowledged.size === 0) throw new InvariantViolation('no task was acknowledged');
    if (lost().length > 0) throw new InvariantViolation(`acknowledged tasks never arrived: ${lost().join()}`);
    if (this.nodes.some(({ broker }) => broker.metrics.copiesDropped.value > 0))
      throw new InvariantViolation('copies that have arrived are counted as dropped');
  }

  private await(holds: () => boolean, violation: string): void {
    for (let waitedMs = 0; !holds(); waitedMs += 50) {
      if (waitedMs > 2 * DEADLINE_MS) throw new InvariantViolation(violation);
      this.clock.advance(50);
    }
  }

  private startNode(): Node {
    const { clock, random, bus, store, log } = this;
    const id = `b${this.nodes.length}`;
    const node = new Node({
      ...{ name: id, id, clock, random, logger: silent, bus, store, log },
      affinity: 'stay',
      history: undefined,
      session: SESSION,
      broker: {
        ...BROKER,
        delivery: {
          maxAttempts: 5,
          backoffInitialMs: 10,
          backoffMaxMs: 10,
          maxRunMs: 0,
          balance: 'round-robin',
        },
      },
      logDelayMs: () => random.float() * 5,
      logLoss: () => false,
      applied: () => {},
      ended: (_, error) => {
        throw new InvariantViolation(`${id} has failed: ${error?.message}`);
      },
    });
    this.nodes.push(node);
    return node;
  }

  private stop(node: Node): void {
    const { broker, processClock: clock } = node;
    const limits = { deadlineMs: DEADLINE_MS, limitMs: DEADLINE_MS };
    this.trace(`*** ${node.id} stops`);
    stopSessions({ broker, clock, ...limits, hasCallers: () => false }, () =>
      clock.soon(() => {
        broker.stop();
        node.cluster.stop(() => node.kill(() => 0));
      }),
    );
  }

  /** Calls `connect` with a broker, as soon as one is ready. */
  private withNode(connect: (node: Node) => void): void {
    this.clock.after(this.random.below(RECONNECT_MS), () => {
      const ready = this.nodes.filter((node) => node.ready);
      if (ready.length === 0) this.withNode(connect);
      else connect(ready[this.random.below(ready.length)]!);
    });
  }

  /** A stream whose messages arrive only if the broker still runs when the client accepts them. */
  private subscribe(agent: string): void {
    this.withNode((node) => {
      let onClose = (): void => {};
      const unread: Buffer[] = [];
      node.subscribe(agent, {
        peer: agent,
        write: (message, written) => {
          unread.push(message);
          if (!written) return;
          node.processClock.after(this.random.float() * this.readMs, () => {
            for (const task of unread.splice(0)) this.received.add(fromBinary(TaskSchema, task).id);
            written();
          });
        },
        fail: () => {
          onClose();
          this.subscribe(agent);
        },
        onClose: (listener) => void (onClose = listener),
      });
    });
  }

  private listen(mailbox: string): void {
    this.openSession(
      { attach: [{ attachment: 1, mailbox, listener: true, consume: true }] },
      ({ delivery }) => {
        for (const { task } of delivery) this.received.add(task!.id);
      },
    );
  }

  private publish(): void {
    const agents = [...SUBSCRIBERS, ...LISTENERS];
    const ids: string[] = [];
    const send = this.openSession({}, ({ publishAck }) => {
      for (const { batch, refused } of publishAck)
        if (refused.length === 0) this.acknowledged.add(ids[Number(batch) - 1]!);
    });
    const next = (): void => {
      const to = agents[this.random.below(agents.length)]!;
      const id = `${to}-${ids.length}`;
      send({ publish: [{ batch: BigInt(ids.push(id)), tasks: [{ to, id }] }] });
      if (this.isPublishing) this.clock.after(this.random.float() * 2 * PUBLISH_MS, next);
    };
    next();
  }

  /** A session that leaves a broker as soon as it is asked to. Returns the function that sends a frame. */
  private openSession(
    first: ClientFrame,
    receive: (frame: ServerFrame) => void,
  ): (frame: ClientFrame) => void {
    let connection: Connection | undefined;
    let sessionId = '';
    let incarnation = 0;
    const connect = (node: Node): void => {
      let own: Connection;
      const leave = (): void => {
        if (connection !== own) return;
        connection = undefined;
        node.processClock.soon(() => own.closed());
        this.withNode(connect);
      };
      node.accept({
        client: 'session',
        accepted: (end) => void (connection = own = end),
        orphan: leave,
        end: () => this.clock.soon(leave),
        write: (bytes) => {
          const frame = fromBinary(ServerFrameSchema, Buffer.from(bytes));
          this.clock.soon(() => {
            if (connection !== own) return;
            sessionId = frame.welcome?.sessionId ?? sessionId;
            receive(frame);
            if (frame.goAway) leave();
          });
          return true;
        },
      } as SimConnection);
      connection?.receive(encodeFrame({ ...first, hello: { sessionId, incarnation: ++incarnation } }));
    };
    this.withNode(connect);
    return (frame) => connection?.receive(encodeFrame(frame));
  }
}
