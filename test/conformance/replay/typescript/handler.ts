/** Interprets the programs of ../program.ts, on real or on virtual time. */
import { crc32 } from 'node:zlib';
import type { Hub, RunningStep, TaskContext, TaskResult } from '../../../../src/client/index.ts';
import {
  AnswerTimeout,
  PermanentError,
  RetryLater,
  StepError,
  TaskFailedError,
} from '../../../../src/client/index.ts';
import type { Clock } from '../../../../src/std/clock.ts';
import { sleep } from '../../../../src/std/clock.ts';
import type { Block, Instruction, Join, Note, Program, Step } from '../program.ts';

const RETRY_LATER_MS = 20;
const TEXT = { type: 'string' };
const FIXED_OUTCOMES: Partial<Record<Instruction['do'], string>> = {
  sleep: 'slept',
  publish: 'published',
  cleanup: 'registered',
  outage: 'available',
};

interface Host {
  readonly clock: Clock;
  readonly report: (note: Note) => void;
}

interface Branch {
  readonly host: Host;
  readonly context: TaskContext;
  readonly task: string;
  readonly run: number;
  readonly hasKeys: boolean;
  /** The paths of the effects of earlier runs. */
  readonly done: readonly string[];
  /** The paths of the bodies that have ended, also in this run. */
  readonly ended: Set<string>;
  readonly semaphore?: Semaphore;
  readonly scope: { readonly name: string; hasEnded: boolean };
  readonly facts: string[];
  readonly signal: AbortSignal | undefined;
}

class Semaphore {
  private free: number;
  private readonly waiting: (() => void)[] = [];

  constructor(permits: number) {
    this.free = permits;
  }

  async hold(work: () => Promise<void>): Promise<void> {
    if (this.free-- <= 0) await new Promise<void>((resolve) => this.waiting.push(resolve));
    try {
      await work();
    } finally {
      this.free++;
      this.waiting.shift()?.();
    }
  }
}

function note(
  { host, task, run, scope, facts }: Branch,
  kind: Note['kind'],
  path: string,
  value: string,
): void {
  if (!scope.hasEnded) host.report({ task, run, scope: scope.name, path, kind, value, facts: [...facts] });
}

function learn(branch: Branch, path: string, outcome: unknown): void {
  branch.facts.push(`${path}=${String(outcome)}`);
  note(branch, 'fact', path, String(outcome));
}

async function runScope(branch: Branch, block: Block, path: string, atEnd = (): void => {}): Promise<void> {
  try {
    await runBlock(branch, block, path);
    atEnd();
  } finally {
    note(branch, 'stops', '', '');
    branch.scope.hasEnded = true;
  }
}

async function runBlock(branch: Branch, block: Block, path: string): Promise<void> {
  for (const [index, instruction] of block.entries()) {
    if (branch.scope.hasEnded || branch.signal?.aborted) return;
    await execute(branch, instruction, `${path}.${instruction.label ?? index}`);
  }
}

async function execute(branch: Branch, op: Instruction, path: string): Promise<void> {
  const { context, run, facts, scope } = branch;
  const digest = crc32(facts.join());
  switch (op.do) {
    case 'emit': {
      const text = `${path} ${digest} ${op.varies ? scope.name : ''}`;
      note(branch, 'chunk', path, text);
      return context.emit(text);
    }
    case 'pause':
      return sleep(branch.host.clock, op.delaysMs[run % op.delaysMs.length]!);
    case 'rescue':
      try {
        return void (await start(branch, op.call, path));
      } catch (error) {
        if (!(error instanceof StepError || error instanceof TaskFailedError)) throw error;
        await runBlock(branch, op.catch, `${path}c`);
        throw { same: error, own: new Error('own'), permanent: new PermanentError('own') }[op.throws];
      }
    case 'loop':
      for (let turn = 0; turn < op.times; turn++) await runBlock(branch, op.body, `${path}l${turn}`);
      return;
    case 'remaining':
      for (let turn = 0; turn < op.times; turn++)
        if (turn === op.times - 1 || !branch.done.some((done) => done.startsWith(`${path}r${turn}.`)))
          await runBlock({ ...branch, facts: [...facts] }, op.body, `${path}r${turn}`);
      return;
    case 'locked':
      return branch.semaphore!.hold(() => runBlock(branch, op.body, `${path}k`));
    case 'early': {
      const started = op.branches[0]!.map((call, index) => {
        const at = `${path}&0.${call.label ?? index}`;
        return { call, at, pending: start(branch, call, at) };
      });
      await runBlock(branch, op.branches[1]!, `${path}&1`);
      for (const { call, at, pending } of started) await finish(branch, call, at, pending);
      return;
    }
    case 'switch': {
      const index = digest % op.branches.length;
      return runBlock(branch, op.branches[index]!, `${path}s${index}`);
    }
    case 'try':
      try {
        await runBlock(branch, op.body, `${path}t`);
      } catch (error) {
        if (!(error instanceof StepError || error instanceof RetryLater)) throw error;
        await runBlock(branch, op.catch, `${path}c`);
        if (error instanceof RetryLater && scope.name !== '') throw error;
      } finally {
        await runBlock(branch, op.finally, `${path}f`);
      }
      return;
    case 'allSettled':
    case 'all':
    case 'race':
      return join(branch, op, path);
    default:
      return finish(branch, op, path, start(branch, op, path));
  }
}

/** Returns the SDK's own promise, because the SDK watches whether that is awaited. */
function start(branch: Branch, op: Instruction, path: string): Promise<unknown> {
  const { context, signal, run, facts, scope } = branch;
  const subtask = (fails: boolean) => ({
    to: 'children',
    payload: { task: branch.task, path, facts: [...facts], fails },
    headers: { run: String(run), scope: scope.name },
  });
  const outage = (): void => {
    if (context.attempt > 2) return;
    note(branch, 'outage', '', '');
    throw new Error('outage');
  };
  switch (op.do) {
    case 'sleep':
      return context.sleep(op.ms, { signal, key: branch.hasKeys ? path : undefined });
    case 'ask': {
      const options = { signal, answer: TEXT, timeoutMs: op.timeoutMs || undefined };
      return context.ask(`${path}@${crc32(facts.join())}`, options);
    }
    case 'receive':
      note(branch, 'expects', path, op.name || path);
      return context.receive(op.name || path, { signal, timeoutMs: op.timeoutMs || undefined });
    case 'take':
      note(branch, 'expects', path, op.name);
      return context.takeInputs(op.name);
    case 'request':
      return context.request(subtask(op.fails), { signal, key: op.hasKey ? path : undefined });
    case 'publish':
      return context.publish(subtask(op.fails));
    case 'cleanup':
      return context.cleanup(subtask(op.fails), { on: ['succeeded'] });
    case 'outage':
      return context.step(path, outage, { retry: false });
    case 'step':
      return step(branch, op, path);
    default:
      throw new PermanentError(`${op.do} is no call`);
  }
}

/** Awaits a call, and learns its outcome. */
async function finish(
  branch: Branch,
  op: Instruction,
  path: string,
  pending: Promise<unknown>,
): Promise<void> {
  try {
    const value = await pending;
    if (op.do === 'request') learn(branch, path, (value as TaskResult).text());
    else if (op.do === 'take') learn(branch, path, (value as string[]).join(' '));
    else learn(branch, path, FIXED_OUTCOMES[op.do] ?? value);
  } catch (error) {
    if (error instanceof AnswerTimeout) return learn(branch, path, 'timeout');
    if (error instanceof TaskFailedError && op.do === 'request')
      return learn(branch, path, error.result.error);
    if (!(error instanceof StepError && op.do === 'step')) throw error;
    const { final, type, fields, message } = error;
    learn(branch, path, `${final ? 'final' : 'error'} ${String(fields['origin'])} ${type} ${message}`);
    if (op.rethrows) throw error;
  }
}

function step(branch: Branch, op: Step, path: string): Promise<string> {
  const { maxAttempts, backoffMs } = op;
  const facts = [...branch.facts];
  const key = branch.hasKeys ? path : undefined;
  const body = async (running: RunningStep): Promise<string> => {
    const { idempotencyKey } = running;
    const attempt = op.ignoresTry ? 1 + Number(branch.ended.has(path)) : running.attempt;
    const origin = `${path}@${branch.run}:${attempt}`;
    const inner = { ...branch, scope: { name: origin, hasEnded: false }, facts: [], signal: undefined };
    note({ ...inner, facts }, 'begins', path, idempotencyKey);
    await sleep(branch.host.clock, op.delaysMs[branch.run % op.delaysMs.length]!);
    await runScope(inner, op.body, `${path}/`, () => note(inner, 'ends', path, idempotencyKey));
    branch.ended.add(path);
    if (op.isBusy && !branch.done.includes(path)) throw new RetryLater(RETRY_LATER_MS);
    if (attempt <= op.failures) throw Object.assign(new Error('declined'), { origin });
    return origin;
  };
  return branch.context.step(op.name, body, {
    key: op.hasNewKey ? `new${path}` : key,
    retry: op.hasDefaultRetry ? undefined : maxAttempts > 0 && { maxAttempts, backoffMs },
    timeoutMs: op.timeoutMs || undefined,
  });
}

async function join(outer: Branch, op: Join, path: string): Promise<void> {
  const controller = new AbortController();
  const signals = [outer.signal ?? [], op.cancels ? controller.signal : []].flat();
  const signal = signals.length > 0 ? AbortSignal.any(signals) : undefined;
  const known = outer.facts.length;
  const semaphore = new Semaphore(op.permits ?? 0);
  const running = op.branches.map(async (block, index) => {
    const facts = outer.hasKeys ? [...outer.facts] : outer.facts;
    await runBlock(
      { ...outer, facts, signal, semaphore },
      block,
      `${path}${op.do === 'allSettled' ? '&' : '?'}${index}`,
    );
    return outer.hasKeys ? facts.slice(known) : [];
  });
  try {
    if (op.do === 'allSettled') await Promise.allSettled(running);
    const learned = op.do === 'race' ? await Promise.race(running) : (await Promise.all(running)).flat();
    outer.facts.push(...learned);
  } finally {
    controller.abort();
  }
}

/** Starts a worker whose handler runs the program in the payload of its task. */
export async function workOnPrograms(hub: Hub, mailbox: string, host: Host): Promise<void> {
  await hub.work(
    mailbox,
    async (task, context) => {
      const { hasKeys, body } = task.json() as Program;
      const run = Number(task.headers['run']);
      const done = task.headers['done']!.split(' ');
      const scope = { name: '', hasEnded: false };
      await runScope(
        {
          host,
          context,
          task: task.id,
          run,
          hasKeys,
          done,
          ended: new Set(done),
          scope,
          facts: [],
          signal: undefined,
        },
        body,
        '',
      );
      return run;
    },
    { concurrency: 100 },
  );
}
