import { status } from '@grpc/grpc-js';
import type { Refusal } from '../../../../src/wire/gen/agenthub/v1/session_pb.ts';
import { contentText, textContent } from '../../clients/event-text.ts';
import type { ClientBehavior, ClientEnvironment, Job } from './client.ts';
import { SimClient } from './client.ts';
import type { SimWrite } from './frames.ts';
import { InvariantViolation } from '../checkers/ledger.ts';
import type { StreamHistory, Turn } from '../checkers/stream-history.ts';

/** A task asks at most this many questions. */
const MAX_QUESTIONS = 3;

/** A handler at work on a streaming task. */
interface Handler {
  readonly lease: string;
  readonly job: Job;
  readonly stream: StreamHistory;
  readonly turn: Turn;
  /** Whether it goes on after an abort, and after its own settlement. */
  readonly stubborn: boolean;
  writes: number;
  stateVersion: number;
  /** Whether it has completed the task after its settlement. That ends the lease even if the settlement is deferred. */
  hasSettledTwice?: boolean;
}

/**
 * A client that also works on streaming tasks: it emits chunks, saves states and asks questions. Some of its handlers
 * ignore that their lease has ended.
 */
export class StreamingClient extends SimClient {
  private readonly streams: ReadonlyMap<string, StreamHistory>;
  private turns = 0;

  /** @param streams the streaming tasks, by id */
  constructor(
    name: string,
    behavior: ClientBehavior,
    world: ClientEnvironment,
    streams: ReadonlyMap<string, StreamHistory>,
  ) {
    // Fewer plain tasks leave the workers' credit, and the simulation's time, to the other ones.
    super(name, { ...behavior, actMs: 4 * behavior.actMs }, world);
    this.streams = streams;
  }

  protected override work(lease: string, job: Job): void {
    const { task } = job.delivered;
    const stream = task && this.streams.get(task.id);
    if (!stream) return super.work(lease, job);
    const { state, inputs = [] } = task.continuation ?? {};
    const stateVersion = Number(contentText(state));
    if (Number.isNaN(stateVersion)) throw stream.violation('its saved state has changed');
    const name = `${this.name.replace(' ', '')}.${++this.turns}`;
    const texts = inputs.map(({ content }) => contentText(content));
    const turn = stream.delivered(name, texts, stateVersion);
    const stubborn = !this.world.faultsStopped && this.world.random.chance(0.3);
    this.proceed({ lease, job, stream, turn, stubborn, writes: 0, stateVersion });
  }

  /** Takes the next step after a pause. */
  private proceed(handler: Handler, step = (): void => this.step(handler), afterMs = 0): void {
    const { clock, random, faultsStopped } = this.world;
    const pauseMs = afterMs + random.float() * (faultsStopped ? 2 : this.behavior.workMs / 4);
    clock.after(pauseMs, () => {
      const goesOn = this.held.has(handler.lease) || (handler.stubborn && !this.world.faultsStopped);
      if (this.alive && goesOn) step();
    });
    // The handler checks its lease by itself, so there is nothing to cancel.
    handler.job.timer = { cancel() {} };
  }

  private step(handler: Handler): void {
    const { random, faultsStopped } = this.world;
    if (random.chance(faultsStopped ? 0.5 : 0.7)) this.emit(handler);
    else if (handler.turn.inputs.length < MAX_QUESTIONS && random.chance(0.4)) this.suspend(handler);
    else this.conclude(handler);
  }

  private emit(handler: Handler): void {
    const { random } = this.world;
    const { lease, stream, turn } = handler;
    const state = this.drawState(handler);
    const chunks = Array.from(
      { length: random.below(3) + (state === undefined ? 1 : 0) },
      (_, index) =>
        `${turn.name} ${turn.chunks.length + index}${'.'.repeat(random.below(this.behavior.streamBytes ?? 40))}`,
    );
    const write: SimWrite = { lease, number: ++handler.writes, chunks, state };
    const acknowledged = stream.writing(turn, chunks, Number(state ?? 0));
    const answered = (refusal: Refusal | undefined): void => {
      if (!refusal) {
        acknowledged();
        this.proceed(handler);
      } else if (refusal.retryAfterMs > 0)
        this.proceed(handler, () => this.write(write, answered), refusal.retryAfterMs);
      else if (refusal.code === Number(status.ABORTED)) this.giveUp(handler);
      else if (stream.mayExceedQuota && refusal.limit === 'limits.shardStreamBytes')
        this.settle(lease, 'rejected', refusal.message, 0);
      else throw new InvariantViolation(`a valid write of ${turn.name} is refused: ${refusal.message}`);
    };
    this.write(write, answered);
  }

  private suspend(handler: Handler): void {
    const { lease, stream, turn, stubborn } = handler;
    const state = this.drawState(handler);
    const suspension = {
      question: textContent(`${turn.name} asks`).value,
      state: state === undefined ? undefined : textContent(state).value,
    };
    const accepted = stream.suspending(turn, Number(state ?? 0));
    const send = (): void => this.settle(lease, 'suspended', '', 0, { suspension, accepted, deferred });
    const deferred = (ms: number): void => {
      if (handler.hasSettledTwice) return;
      this.keep(lease, handler.job);
      this.proceed(handler, send, ms);
    };
    send();
    if (stubborn) this.proceed(handler, () => this.misbehave(handler));
  }

  private conclude(handler: Handler): void {
    const { random, faultsStopped } = this.world;
    const { lease, turn, stubborn } = handler;
    const { fails, rejects, releases } = this.behavior;
    const kind = faultsStopped ? 1 : random.float();
    const accepted = (): void => void (turn.ended = true);
    if (kind < fails) this.settle(lease, 'failed', 'not this time', 0, { accepted });
    else if (kind < fails + rejects) this.settle(lease, 'rejected', 'never', 0, { accepted });
    else if (kind < fails + rejects + releases) this.settle(lease, 'released', '', 0, { accepted });
    else return this.settle(lease, 'completed', `${turn.name} done`, 0, { accepted });
    if (stubborn) this.proceed(handler, () => this.misbehave(handler));
  }

  /** Completes the task or writes to it, although the handler has settled its lease. */
  private misbehave(handler: Handler): void {
    const { lease, stream, turn } = handler;
    handler.hasSettledTwice = this.world.random.chance(0.5);
    if (handler.hasSettledTwice) return this.settle(lease, 'completed', `${turn.name} done`, 0);
    // Until the settlement is acknowledged, a write could overtake it.
    if (!turn.ended) return;
    const chunks = [`${turn.name} ${turn.chunks.length}`];
    const acknowledged = stream.writing(turn, chunks);
    this.write({ lease, number: ++handler.writes, chunks, state: undefined }, (refusal) => {
      if (!refusal) acknowledged();
    });
  }

  /** The broker has refused a write because the lease has ended. */
  private giveUp({ lease, turn, stubborn }: Handler): void {
    if (stubborn && turn.acknowledged > 0) this.settle(lease, 'completed', `${turn.name} done`, 0);
    else if (this.held.has(lease)) this.settle(lease, 'released', '', 0);
  }

  private drawState(handler: Handler): string | undefined {
    return this.world.random.chance(0.3)
      ? String(++handler.stateVersion).padEnd(this.behavior.streamBytes ?? 0)
      : undefined;
  }
}
