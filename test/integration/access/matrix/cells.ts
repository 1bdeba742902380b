import { until } from '../../../support/inbox.ts';
import type { Call } from './call.ts';
import { PATIENCE_MS } from './call.ts';
import type { Caller } from './configurations.ts';
import type { State, Task } from './life.ts';
import { ENDED, Life } from './life.ts';
import type { Aim, Operation } from './operation.ts';
import { admissionOf } from './operation.ts';
import { SNAPSHOTS } from './snapshots.ts';
import type { World } from './world.ts';

/** What a caller has got from an operation on one task. */
export interface Observation {
  readonly task: Task;
  readonly call: Call;
  /** Set for an operation that changes something. */
  readonly hasChanged?: boolean;
}

/** Makes the calls of one row, for one caller after another. */
export class Cells {
  readonly #world: World;
  readonly #operation: Operation;
  /** The tasks that no caller has changed yet, by state and owner. */
  readonly #unchanged = new Map<string, Prepared>();

  constructor(world: World, operation: Operation) {
    this.#world = world;
    this.#operation = operation;
  }

  /** Lets a caller use the operation on a task in each of the operation's states. */
  async observe(caller: Caller): Promise<Observation[]> {
    const { on = ['queued'], follows, changes, leases, toAgent } = this.#operation;
    const admission = admissionOf(this.#operation, caller);
    // The worker of the back end does not serve another namespace.
    if (admission === 'skip' || (follows === 'own' && admission === '0')) return [];
    const isShutOut = follows ? admission !== 'yes' : admission === '-' && caller.taskToken;
    const observations: Observation[] = [];
    for (const state of isShutOut || caller.isVariant ? on.slice(-1) : on) {
      if (follows) observations.push(await this.#follow(caller, state));
      else if (changes || leases || toAgent) observations.push(await this.#change(caller, state));
      else observations.push(await this.#read(caller, state));
    }
    return observations;
  }

  async #read(caller: Caller, state: State): Promise<Observation> {
    const aim = await this.#aim(caller, await this.#world.shared(state, caller.aimsAt));
    return { task: aim.task, call: await this.#finish(aim, await this.#operation.call(aim)) };
  }

  async #follow(caller: Caller, state: State): Promise<Observation> {
    const [world, operation] = [this.#world, this.#operation];
    const { follows, isReady = ({ isOpen }) => isOpen, afterwards, asks = true } = operation;
    const task = await world.plan(state, follows === 'own' ? caller.name : caller.aimsAt, operation);
    if (follows === 'task') await world.publish(task, operation);
    const aim = await this.#aim(caller, task);
    let call = await operation.call(aim);
    if (follows === 'own') await Promise.race([call.when(), new Life(world, task).run({ asks: false })]);
    else if ((await call.when(() => isReady(call))).status === 'ok') {
      if (follows === 'mailbox') await world.publish(task, operation);
      await new Life(world, task).run({ asks });
      if (afterwards) call = afterwards(aim, call);
    }
    return { task, call: await this.#finish(aim, call) };
  }

  async #change(caller: Caller, state: State): Promise<Observation> {
    const { changes, leases, mayBeIgnored } = this.#operation;
    const key = `${state} ${caller.aimsAt}`;
    const prepared = this.#unchanged.get(key) ?? (await this.#prepare(caller, state));
    this.#unchanged.delete(key);
    const { task, life, before } = prepared;
    const aim = await this.#aim(caller, task);
    const call = await this.#finish(aim, await this.#operation.call(aim));
    let hasChanged: boolean | undefined;
    if (typeof changes === 'string') {
      // A change may become visible after its response.
      const isDue = call.status === 'ok' && admissionOf(this.#operation, caller) === 'yes';
      const deadline = performance.now() + (isDue ? PATIENCE_MS : 0);
      await until(async () => {
        hasChanged = before !== (await SNAPSHOTS[changes](this.#world, task));
        return hasChanged || performance.now() > deadline;
      });
    } else hasChanged = await changes?.(aim, life, call);
    if (!hasChanged && (call.isRefused || !(leases || mayBeIgnored))) this.#unchanged.set(key, prepared);
    return { task, call, ...(hasChanged !== undefined && { hasChanged }) };
  }

  async #prepare({ aimsAt }: Caller, state: State): Promise<Prepared> {
    const [world, { changes, leases }] = [this.#world, this.#operation];
    const task = await world.plan(state, aimsAt, this.#operation);
    await world.publish(task, this.#operation);
    const life = await world.run(task, { isShort: !leases, asks: !ENDED.includes(state as never) });
    return { task, life, before: typeof changes === 'string' ? await SNAPSHOTS[changes](world, task) : '' };
  }

  /** Where no task token is taken, a token for any task will do. */
  async #aim(caller: Caller, task: Task): Promise<Aim> {
    const world = this.#world;
    const ofToken = this.#operation.takesTaskToken ? task : await world.shared('queued', caller.aimsAt);
    return { world, caller, task, headers: await world.headersOf(caller, ofToken) };
  }

  /** A stream that must stay empty has no end to wait for. */
  async #finish({ caller }: Aim, call: Call): Promise<Call> {
    const { follows, leases, afterwards } = this.#operation;
    const staysEmpty = admissionOf(this.#operation, caller) === '0' && (follows || leases) && !afterwards;
    try {
      return await call.when(staysEmpty ? () => call.isOpen : undefined);
    } finally {
      await call.close();
    }
  }
}

interface Prepared {
  readonly task: Task;
  readonly life: Life;
  /** A snapshot. */
  readonly before: string;
}
