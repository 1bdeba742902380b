/** Interprets the programs of ../program.ts, on real or on virtual time. */
import { crc32 } from 'node:zlib';
import type { Hub, RunningStep, TaskContext } from '../../../../src/client/index.ts';
import { AnswerTimeout, PermanentError, StepError, TaskFailedError } from '../../../../src/client/index.ts';
import type { Clock } from '../../../../src/std/clock.ts';
import { sleep } from '../../../../src/std/clock.ts';
import type { Block, Instruction, Join, Note, Program, Step } from '../program.ts';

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
  readonly scope: { readonly name: string; hasEnded: boolean };
  readonly facts: string[];
  readonly signal: AbortSignal | undefined;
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
    branch.scope.hasEnded = true;
  }
}

async function runBlock(branch: Branch, block: Block, path: string): Promise<void> {
  for (const [index, instruction] of block.entries()) {
    if (branch.scope.hasEnded || branch.signal?.aborted) return;
    const at = `${path}.${instruction.label ?? index}`;
    try {
      await execute(branch, instruction, at);
    } catch (error) {
      if (error instanceof AnswerTimeout) learn(branch, at, 'timeout');
      else if (error instanceof TaskFailedError && instruction.do === 'request')
        learn(branch, at, error.result.error);
      else throw error;
    }
  }
}

async function execute(branch: Branch, op: Instruction, path: string): Promise<void> {
  const { context, signal, run, facts, scope } = branch;
  const digest = crc32(facts.join());
  const subtask = (fails: boolean) => ({
    to: 'children',
    payload: { task: branch.task, path, facts: [...facts], fails },
    headers: { run: String(run), scope: scope.name },
  });
  switch (op.do) {
    case 'emit': {
      const text = `${path} ${digest} ${op.varies ? scope.name : ''}`;
      note(branch, 'chunk', path, text);
      return context.emit(text);
    }
    case 'pause':
      return sleep(branch.host.clock, op.delaysMs[run % op.delaysMs.length]!);
    case 'sleep':
      await context.sleep(op.ms, { signal, key: branch.hasKeys ? path : undefined });
      return learn(branch, path, 'slept');
    case 'ask': {
      const options = { signal, timeoutMs: op.timeoutMs || undefined };
      return learn(branch, path, await context.ask(`${path}@${digest}`, options));
    }
    case 'receive': {
      const options = { signal, timeoutMs: op.timeoutMs || undefined };
      note(branch, 'expects', path, op.name || path);
      return learn(branch, path, await context.receive(op.name || path, options));
    }
    case 'take':
      note(branch, 'expects', path, op.name);
      return learn(branch, path, (await context.takeInputs(op.name)).join(' '));
    case 'request':
      return learn(branch, path, (await context.request(subtask(op.fails), { signal })).text());
    case 'publish':
      await context.publish(subtask(op.fails));
      return learn(branch, path, 'published');
    case 'cleanup':
      await context.cleanup(subtask(op.fails), { on: ['succeeded'] });
      return learn(branch, path, 'registered');
    case 'outage':
      await context.step(
        path,
        () => {
          if (context.attempt <= 2) throw new Error('outage');
        },
        { retry: false },
      );
      return learn(branch, path, 'available');
    case 'step':
      return step(branch, op, path);
    case 'rescue':
      return execute(branch, op.call, path).catch(async (error: unknown) => {
        if (!(error instanceof StepError || error instanceof TaskFailedError)) throw error;
        await runBlock(branch, op.catch, `${path}c`);
        throw { same: error, own: new Error('own'), permanent: new PermanentError('own') }[op.throws];
      });
    case 'loop':
      for (let turn = 0; turn < op.times; turn++) await runBlock(branch, op.body, `${path}l${turn}`);
      return;
    case 'switch': {
      const index = digest % op.branches.length;
      return runBlock(branch, op.branches[index]!, `${path}s${index}`);
    }
    case 'try':
      try {
        await runBlock(branch, op.body, `${path}t`);
      } catch (error) {
        if (!(error instanceof StepError)) throw error;
        await runBlock(branch, op.catch, `${path}c`);
      } finally {
        await runBlock(branch, op.finally, `${path}f`);
      }
      return;
    case 'allSettled':
    case 'all':
    case 'race':
      return join(branch, op, path);
  }
}

async function step(branch: Branch, op: Step, path: string): Promise<void> {
  const { maxAttempts, backoffMs } = op;
  const facts = [...branch.facts];
  const key = branch.hasKeys ? path : undefined;
  const body = async ({ idempotencyKey, attempt }: RunningStep): Promise<string> => {
    const origin = `${path}@${branch.run}:${attempt}`;
    const inner = { ...branch, scope: { name: origin, hasEnded: false }, facts: [], signal: undefined };
    note({ ...inner, facts }, 'begins', path, idempotencyKey);
    await sleep(branch.host.clock, op.delaysMs[branch.run % op.delaysMs.length]!);
    await runScope(inner, op.body, `${path}/`, () => note(inner, 'ends', path, idempotencyKey));
    if (attempt <= op.failures) throw Object.assign(new Error('declined'), { origin });
    return origin;
  };
  try {
    const result = await branch.context.step(op.name, body, {
      key: op.hasNewKey ? `new${path}` : key,
      retry: maxAttempts > 0 && { maxAttempts, backoffMs },
      timeoutMs: op.timeoutMs || undefined,
    });
    learn(branch, path, result);
  } catch (error) {
    if (!(error instanceof StepError)) throw error;
    const { final, type, fields, message } = error;
    learn(branch, path, `${final ? 'final' : 'error'} ${String(fields['origin'])} ${type} ${message}`);
    if (op.rethrows) throw error;
  }
}

async function join(outer: Branch, op: Join, path: string): Promise<void> {
  const controller = new AbortController();
  const signals = [outer.signal ?? [], op.cancels ? controller.signal : []].flat();
  const signal = signals.length > 0 ? AbortSignal.any(signals) : undefined;
  const known = outer.facts.length;
  const running = op.branches.map(async (block, index) => {
    const facts = outer.hasKeys ? [...outer.facts] : outer.facts;
    await runBlock(
      { ...outer, facts, signal },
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
      const scope = { name: '', hasEnded: false };
      await runScope(
        { host, context, task: task.id, run, hasKeys, scope, facts: [], signal: undefined },
        body,
        '',
      );
      return run;
    },
    { concurrency: 100 },
  );
}
