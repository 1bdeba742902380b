import type { Broker } from '../../../../src/broker/broker.ts';
import type { Done } from '../../../../src/std/done.ts';
import { HubError } from '../../../../src/std/errors.ts';
import type { StreamEnvironment } from './stream-environment.ts';

/** How long a patient client waits for a response, in milliseconds. */
const TIMEOUT_MS = 200;

/** Makes calls outside sessions. Times are those of the single-broker simulation. */
export class UnaryCalls {
  private readonly world: StreamEnvironment;
  private readonly slowdown: number;
  private readonly unanswered = new Set<{ readonly broker: Broker }>();

  /** @param slowdown how many times slower everything is than in the single-broker simulation */
  constructor(world: StreamEnvironment, slowdown: number) {
    this.world = world;
    this.slowdown = slowdown;
  }

  /** Whether the running brokers have answered every call. */
  get areAnswered(): boolean {
    const { brokers } = this.world;
    return ![...this.unanswered].some(({ broker }) => brokers.includes(broker));
  }

  /** Calls a random broker. The response may get lost, and `done` then gets `unavailable`. */
  call<T>(run: (broker: Broker, done: Done<T>) => void, done: Done<T>): void {
    const { clock, random, faultsStopped, brokers } = this.world;
    const broker = brokers[random.below(brokers.length)];
    let finished = false;
    const finish: Done<T> = (...ended) => {
      if (finished) return;
      finished = true;
      timer.cancel();
      // Outside the broker's call stack, where a violation could be caught.
      clock.soon(() => done(...ended));
    };
    const giveUp = (): void => finish(new HubError('unavailable', 'no response'), undefined);
    const isImpatient = !broker || (!faultsStopped && random.chance(0.3));
    const timer = clock.after((isImpatient ? random.float() * 30 : TIMEOUT_MS) * this.slowdown, giveUp);
    if (!broker) return;
    const call = { broker };
    this.unanswered.add(call);
    run(broker, (...ended) => {
      this.unanswered.delete(call);
      finish(...ended);
    });
  }

  /** Runs `action` about every `meanMs` until the faults stop. */
  repeat(meanMs: number, action: () => void): void {
    this.later(2 * meanMs, () => {
      if (this.world.faultsStopped) return;
      action();
      this.repeat(meanMs, action);
    });
  }

  /** Runs an action after a random pause. */
  later(maxMs: number, run: () => void): void {
    this.world.clock.after(this.world.random.float() * maxMs * this.slowdown, run);
  }
}
