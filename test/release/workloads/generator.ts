/** Draws ordinary programs. Each task behaves by its attempt alone, so its outcome does not depend on timing. */
import { SeededRandom } from '../../support/random.ts';

/** What the handler does with a task. */
export type Behavior =
  | { kind: 'good' | 'bad' | 'invalid' | 'sleep' | 'question' }
  /** Fails in its first attempts. */
  | { kind: 'flaky'; failures: number }
  /** Its first attempt fails if it runs on that worker. */
  | { kind: 'unlucky'; worker: string }
  /** Has a step that fails in its first tries. */
  | { kind: 'steps'; failures: number; backoffMs: number }
  | { kind: 'parent'; children: Behavior[] }
  /** A parent whose sub-task asks a question, which is answered after the restart of the broker. */
  | { kind: 'approval' }
  /** Blocks a slot of the worker {@link BUSY}, until `unblock`. Other workers put it back. */
  | { kind: 'long' };

export type Task = Behavior & {
  id: string;
  maxAttempts?: number;
  serialKey?: string;
  affinityKey?: string;
  /** The manual lets its last run wait for the busy worker. It has this many runs before that. */
  mayWaitAfter?: number;
};

export type Action =
  | { do: 'start'; worker: string; concurrency: number }
  | { do: 'close'; worker: string; target: 'worker' | 'hub' }
  | { do: 'send'; tasks: Task[] }
  /** Waits until the tasks have got as far as they can while the busy worker is blocked. */
  | { do: 'await' }
  | { do: 'unblock' };

/** The broker stops before the phase `down`, and starts again after it. All mailboxes finish a phase together. */
export const PHASES = ['up', 'lastMoment', 'down', 'restarted'] as const;

/** The program of one mailbox. */
export type Script = Record<(typeof PHASES)[number], Action[]> & { mailbox: string };

export interface Workload {
  /** `delivery.backoffMaxMs`, which bounds each wait for a better worker. */
  longestBackoffMs: number;
  signal: 'SIGKILL' | 'SIGTERM';
  scripts: Script[];
}

/** The only worker that is ever blocked. */
export const BUSY = 'busy';

const MAILBOXES = 16;
/** The defaults of `delivery.maxAttempts` and `delivery.setAsideAfter`. */
const [MAX_ATTEMPTS, SET_ASIDE_AFTER] = [5, 3];
/** A delay between tries that suspends the task. */
const SUSPENDING_MS = 5_100;

/**
 * With an odd seed, a wait for a better worker outlasts the test, so each wait that the manual does not allow shows. With an
 * even seed, those waits are short and all tasks must end beside the busy worker, so each wait without a bound shows.
 */
export function drawWorkload(seed: number): Workload {
  const random = new SeededRandom(seed);
  const waitsEnd = seed % 2 === 0;
  return {
    longestBackoffMs: waitsEnd ? 200 : 3_600_000,
    signal: seed % 4 === 0 ? 'SIGTERM' : 'SIGKILL',
    scripts: Array.from({ length: MAILBOXES }, (_, n) => drawScript(random, `type:m${n}`, waitsEnd)),
  };
}

function drawScript(random: SeededRandom, mailbox: string, waitsEnd: boolean): Script {
  const pick = <T>(...choices: T[]): T => choices[random.below(choices.length)]!;
  const times = <T>(count: number, draw: (index: number) => T): T[] =>
    Array.from({ length: count }, (_, index) => draw(index));
  const busySlots = pick(1, 1, 2);
  let free: string[] = [];
  let [workers, tasks, failures] = [0, 0, 0];
  let [isBlocked, hasWaiting, maySuspend] = [false, false, true];

  const start = (): Action => {
    free.push(`free${++workers}`);
    return { do: 'start', worker: free.at(-1)!, concurrency: pick(1, 1, 2, 10) };
  };
  const close = (worker: string): Action => {
    free = free.filter((other) => other !== worker);
    if (worker === BUSY) isBlocked = false;
    return { do: 'close', worker, target: pick('worker', 'hub') };
  };
  const send = (count: number, draw: (index: number) => Omit<Task, 'id'>): Action & { do: 'send' } => ({
    do: 'send',
    tasks: times(count, (index) => ({ id: `t${++tasks}`, ...draw(index) }) as Task),
  });
  const block = (): Action[] => {
    isBlocked = true;
    return [send(busySlots, () => ({ kind: 'long' })), { do: 'await' }];
  };
  const unblock = (): Action[] => {
    [isBlocked, hasWaiting] = [false, false];
    return [{ do: 'unblock' }, { do: 'await' }];
  };
  const child = (): Behavior =>
    pick<Behavior>({ kind: 'good' }, { kind: 'bad' }, { kind: 'sleep' }, { kind: 'flaky', failures: 1 });
  const behavior = (): Behavior =>
    pick<Behavior>(
      { kind: pick('good', 'good', 'invalid', 'sleep') },
      { kind: 'bad' },
      { kind: 'flaky', failures: pick(1, 1, 2) },
      { kind: 'steps', failures: pick(1, 2, 3), backoffMs: 5 },
      maySuspend ? { kind: 'steps', failures: 1, backoffMs: SUSPENDING_MS } : { kind: 'good' },
      { kind: 'parent', children: times(pick(1, 3), child) },
    );
  const attempts = () => pick({}, { maxAttempts: 1 }, { maxAttempts: 2 });

  /** Some tasks, and perhaps the replacement of a worker while they run. */
  const wave = (): Action[] => {
    const [worker, bad] = [pick(...free), pick(3, 20)];
    const sent = pick(
      () => send(1, () => ({ kind: 'flaky', failures: 1, maxAttempts: 2 })),
      () => send(pick(1, 3, 8), () => ({ ...behavior(), ...attempts() })),
      () => send(pick(1, 3, 8), () => ({ ...behavior(), ...attempts() })),
      () => send(bad + 1, (index) => (index < bad ? { kind: 'bad' } : { kind: 'good', ...attempts() })),
      () => send(8, () => ({ kind: 'unlucky', worker })),
    )();
    for (const task of sent.tasks) failures += failuresOf(task);
    for (const task of sent.tasks) {
      const runs = runsBeforeLastRetry(task);
      if (isBlocked && !waitsEnd && failures >= SET_ASIDE_AFTER && runs > 0) {
        task.mayWaitAfter = runs;
        hasWaiting = true;
      } else if (random.chance(0.3)) task[pick('serialKey', 'affinityKey')] = pick('a', 'b');
    }
    // One such delay in a script keeps the suite short.
    maySuspend &&= !sent.tasks.some((task) => task.kind === 'steps' && task.backoffMs === SUSPENDING_MS);
    return [sent, ...(random.chance(0.2) ? [start(), close(worker)] : []), { do: 'await' }];
  };
  const goodTasks = (): Action[] => {
    const options = attempts();
    return [send(pick(1, 4), () => ({ kind: 'good', ...options })), { do: 'await' }];
  };

  const up: Action[] = [
    { do: 'start', worker: BUSY, concurrency: busySlots },
    ...times(pick(1, 1, 2), start),
  ];
  if (random.chance(0.4)) up.push(send(1, () => ({ kind: 'approval' })));
  for (let round = 0; round < 3; round++) {
    // If the worker that has completed the retries becomes busy, the others may be set aside, so tasks may wait.
    if (!isBlocked && (waitsEnd || failures < SET_ASIDE_AFTER) && random.chance(waitsEnd ? 0.5 : 0.8))
      up.push(...block(), ...goodTasks());
    up.push(...wave(), ...(random.chance(0.5) ? goodTasks() : []));
  }
  // A task that is just being delivered might lose an attempt in the crash.
  if (hasWaiting) up.push(...unblock());
  const lastMoment = goodTasks();
  const down = [BUSY, ...free].filter(() => random.chance(0.4)).map(close);
  down.push(send(pick(0, 2), () => ({ kind: 'good' })));
  maySuspend = false;
  const restarted = [start(), ...wave(), ...goodTasks(), ...unblock(), ...free.map(close)];
  return { mailbox, up, lastMoment, down, restarted };
}

/** The most failures that the broker can see of the task. */
function failuresOf(task: Task): number {
  const attempts = task.maxAttempts ?? MAX_ATTEMPTS;
  if (task.kind === 'bad') return attempts;
  if (task.kind === 'flaky') return Math.min(task.failures, attempts);
  if (task.kind === 'steps') return task.failures;
  return task.kind === 'unlucky' ? 1 : 0;
}

/** The number of runs before the task's last retry, or 0 if it has none. Any run that continues a failed step counts as one. */
function runsBeforeLastRetry(task: Task): number {
  if (task.kind === 'steps') return 1;
  const runs = (task.maxAttempts ?? MAX_ATTEMPTS) - 1;
  return failuresOf(task) >= runs ? runs : 0;
}
