import { sourceMailbox } from '../../../core/mailbox-name.ts';
import { HubError } from '../../../std/errors.ts';
import type {
  RepeatedCall,
  ReplayFromStepResponse,
  StepReplay,
} from '../../../wire/gen/agenthub/v1/admin_pb.ts';
import { Admin } from '../../../wire/gen/agenthub/v1/admin_pb.ts';
import type { BulkSelection } from '../../bulk.ts';
import type { Cli } from '../../cli.ts';
import type { Command } from '../../command.ts';
import { BadOutcome } from '../../failure.ts';
import { agrees } from '../../input/confirmation.ts';
import { invalidFlag } from '../../options.ts';
import { count } from '../../output/format.ts';
import { Output, warn } from '../../output/output.ts';
import { hintAtCapability } from '../../output/suggestions.ts';

/** The flags of `agenthub dead replay`. */
export interface ReplayFlags {
  readonly from?: string;
  readonly confirm?: boolean;
  readonly budget?: number;
}

/** `agenthub dead replay --from`: lists what would run again, and replays exactly that after a confirmation. */
export async function replayFromStep(
  cli: Cli,
  command: Command,
  { mailbox, taskIds, group }: BulkSelection,
): Promise<void> {
  const { from: step, confirm = false, budget = 0 } = command.opts<ReplayFlags>();
  if (!step) throw invalidFlag('--from', 'must name a step; agenthub dead show lists them');
  using broker = cli.caller(command);
  const output = cli.output(command);
  const request = { mailbox: sourceMailbox(mailbox), step, budget: BigInt(budget) };
  const plan = await broker.call(Admin.method.replayFromStep, { ...request, taskIds, group });
  if (plan.tasks.length > 0) showPlan(output.json ? new Output(cli.terminal.stderr, false) : output, plan);
  warnOfCautions(cli, plan);
  warnOfSkipped(cli, plan);
  if (plan.tasks.length === 0) {
    if (plan.skippedCount > 0n) throw new HubError('precondition', 'nothing was replayed');
    await hintAtCapability(cli, command, broker, { mailbox, states: ['dead'] });
    throw new HubError('not_found', `${mailbox} has no dead letters`);
  }
  if (!confirm) await askToReplay(cli);

  const outcome = await broker.call(Admin.method.replayFromStep, {
    ...request,
    taskIds: plan.tasks.map(({ taskId }) => taskId),
    confirmations: plan.tasks.map(({ confirmation }) => confirmation),
  });
  warnOfSkipped(cli, outcome);
  const replayed = outcome.tasks.length;
  const skipped = Number(plan.skippedCount + outcome.skippedCount);
  output.item(
    { mailbox, replayed, skipped },
    { mailbox, replayed: count(replayed), skipped: count(skipped) },
  );
  const remaining = Number(plan.remaining + outcome.remaining);
  if (remaining > 0)
    throw new BadOutcome(
      `${count(remaining)} of the dead letters did not fit into this list; repeat the command`,
    );
  if (skipped > 0) throw new HubError('precondition', `skipped ${count(skipped)} of the dead letters`);
}

function showPlan(output: Output, { tasks }: ReplayFromStepResponse): void {
  const columns = ['TASK', 'RUNS AGAIN', 'LAST OUTCOME'].map((head, index) => ({
    head,
    value: (row: string[]) => row[index] ?? '',
  }));
  output.formatted(output.table(tasks.flatMap(rowsOf), columns));
}

function rowsOf({ taskId, calls, callCount }: StepReplay): string[][] {
  const rows = calls.map((call) => [taskId, ...cellsOf(call)]);
  return callCount > calls.length ? [...rows, [taskId, `and ${count(callCount - calls.length)} more`]] : rows;
}

function cellsOf({ id, name, key, isQuestion, succeeded }: RepeatedCall): string[] {
  if (isQuestion) return ['a question', succeeded ? 'answered' : 'not answered'];
  return [`${name || id}${key && ` (${key})`}`, succeeded ? 'succeeded' : 'failed'];
}

/** Tasks with the same caution share a line. */
function warnOfCautions({ terminal }: Cli, { tasks }: ReplayFromStepResponse): void {
  for (const caution of new Set(tasks.flatMap(({ cautions }) => cautions))) {
    const ids = tasks.filter(({ cautions }) => cautions.includes(caution)).map(({ taskId }) => taskId);
    warn(terminal.stderr, `${ids.length > 1 ? 'tasks' : 'task'} ${ids.join(', ')}: ${caution}`);
  }
}

function warnOfSkipped({ terminal }: Cli, { skipped, skippedCount }: ReplayFromStepResponse): void {
  for (const { taskId, reason } of skipped) warn(terminal.stderr, `skipped ${taskId}: ${reason}`);
  const unlisted = Number(skippedCount) - skipped.length;
  if (unlisted > 0) warn(terminal.stderr, `skipped ${count(unlisted)} more`);
}

async function askToReplay({ terminal }: Cli): Promise<void> {
  if (terminal.stdin.isTTY !== true)
    throw new HubError('precondition', 'nothing was replayed; to run these steps again, add --confirm');
  if (!(await agrees(terminal, 'Run these steps again?')))
    throw new HubError('cancelled', 'nothing was replayed');
}
