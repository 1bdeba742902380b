/** What happens to one task of a random handler whose code changes. No effect may get a second key. */
import type { Timer } from '../../../../src/std/clock.ts';
import { GENERATORS, planOf } from '../../../conformance/replay/cases.ts';
import { Deployment } from '../../../conformance/replay/deployment.ts';
import { editable, edited, EDITS, editsFor, mapBlocks } from '../../../conformance/replay/edits.ts';
import { LONG_BACKOFF_MS } from '../../../conformance/replay/generator.ts';
import type { Mutation } from '../../../conformance/replay/interrupter.ts';
import { combined } from '../../../conformance/replay/interrupter.ts';
import type { Block, Instruction, Program } from '../../../conformance/replay/program.ts';
import { plainStep } from '../../../conformance/replay/program.ts';
import type { HandlerWorld } from './world.ts';

/** A worker looks up the sub-tasks of an idle parent at least every 30 s. */
const IDLE_MS = 31_000;
/** Reordered sleeps without keys get each other's durations, so even the loser of a race must end in time. */
const MAX_SLEEP_MS = 120_000;

/** A random edit is deployed while the task is suspended. */
export async function edit(world: HandlerWorld): Promise<void> {
  const program = protectedByHold(world.program());
  const { after, deployment } = randomEdit(world, program);
  await world.check({ program, edited: after, mutation: deployment });
}

/** A random edit is also deployed while the task only awaits sub-tasks that wait. The old worker is stopped or killed. */
export async function idleParent(world: HandlerWorld): Promise<void> {
  const { clock, random } = world;
  const { hasKeys, body } = world.program();
  const parent = body.toSpliced(random.below(body.length), 0, { do: 'request', fails: false });
  const program = protectedByHold({ hasKeys, body: withoutEndingScopes(parent) });
  const { after, deployment } = randomEdit(world, program);
  let restarts = 2;
  let idleSince: number | undefined;
  let timer: Timer | undefined;
  const restartIfIdle = (): void => {
    if (clock.now() - world.lastNoteAt < IDLE_MS) timer = clock.after(1000, restartIfIdle);
    else if (restarts-- > 0) {
      idleSince = world.lastNoteAt;
      void world.inject(world.pick(['stop', 'kill'] as const));
    }
  };
  const watch: Mutation = {
    delivery() {
      // The handler may have continued while its worker was stopping.
      if (idleSince === world.lastNoteAt) deployment.chooseCode();
      idleSince = undefined;
      timer = clock.after(IDLE_MS, restartIfIdle);
    },
    settlement: () => timer?.cancel(),
  };
  const subtasks = { do: world.pick(['ask', 'sleep'] as const), ms: IDLE_MS + 5000 };
  await world.check({ program, edited: after, mutation: combined(watch, deployment), subtasks });
}

/** A random edit or a decision outside steps changes the calls after a crash, an error or a wait. */
export async function anyChange(world: HandlerWorld): Promise<void> {
  await world.check(planOf(GENERATORS.changes(world.seed, { needsKeys: false, canCancel: true })));
}

/** A fix inserts a step while the task waits for the next try of its first step. That holds no task. */
export async function fixDuringDelay(world: HandlerWorld): Promise<void> {
  const { hasKeys, body } = editable(world.program());
  const failing = plainStep('failing', { failures: 1, maxAttempts: 2, backoffMs: LONG_BACKOFF_MS });
  const program = { hasKeys, body: [failing, ...body] };
  const fixed = { hasKeys, body: [plainStep('fix'), ...program.body] };
  const delivery: Mutation['delivery'] = ({ task }, run) => {
    if (run > 1) task!.payload = Buffer.from(JSON.stringify(fixed));
  };
  const settlement: Mutation['settlement'] = ({ verdict }) => {
    if (verdict.case === 'released' && verdict.value.held !== '') world.rig.fail('a fix is held');
  };
  await world.check({ program, edited: fixed, mutation: { delivery, settlement } });
}

function randomEdit(world: HandlerWorld, program: Program): { after: Program; deployment: Deployment } {
  const change = world.pick(editsFor(program));
  const after = edited(program, change, world.random);
  // Positions are counts. If code with fewer calls has passed concurrent waits, the other code reaches its position too early.
  const mayMix = change !== EDITS.insert && change !== EDITS.remove;
  const mode = mayMix && world.random.chance(0.7) ? 'mixed' : 'rollback';
  return { after, deployment: new Deployment(program, after, mode, world.random) };
}

/** Removes the handler's own I/O: while one branch pauses before a renamed step, another branch may pass the last wait. */
function protectedByHold({ hasKeys, body }: Program): Program {
  const shortened = (op: Instruction): Instruction =>
    op.do === 'sleep' ? { ...op, ms: Math.min(op.ms, MAX_SLEEP_MS) } : op;
  return editable({ hasKeys, body: mapBlocks(without(body, 'pause'), (block) => block.map(shortened)) });
}

/**
 * A parent records no position while a scope is ending, and waits for a step that awaits a sub-task. A scope ends like that after
 * an outage, after a failed try with output, and when a step returns before its inner step.
 */
function withoutEndingScopes(body: Block): Block {
  const inSteps = (outer: Block, change: (body: Block) => Block): Block =>
    mapBlocks(outer, (block) =>
      block.map((op) => (op.do === 'step' ? { ...op, body: change(op.body) } : op)),
    );
  return inSteps(without(body, 'outage', 'emit'), (step) =>
    inSteps(step, (inner) => without(inner, 'request')),
  );
}

function without(body: Block, ...kinds: Instruction['do'][]): Block {
  return mapBlocks(body, (block) => block.filter((op) => !kinds.includes(op.do)));
}
