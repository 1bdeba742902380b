import { fairnessKeyOfGroup } from '../../core/dead-letter-group.ts';
import { deadMailbox, isReplyQueue } from '../../core/mailbox-name.ts';
import { checkQualified } from '../../core/namespace.ts';
import { Kind, MAX_DELIVERIES, State } from '../../core/shard/task-table.ts';
import { raiseRefusal } from '../../core/shard/tree-budget.ts';
import { TreeLedger } from '../../core/shard/tree-ledger.ts';
import type { Clock } from '../../std/clock.ts';
import type { HubError } from '../../std/errors.ts';
import { invalid } from '../../std/errors.ts';
import { runSliced } from '../../std/slices.ts';
import type { Owner } from '../owner/owner.ts';
import { addresseeOf, fieldsOf, isFinalDeadLetter, keysOf } from '../owner/base/task-fields.ts';
import { scanTasks } from '../scans/scan.ts';
import type { ReplaySurvey, Survey, Surveys } from '../trees/replay-survey.ts';
import { findTaskIn } from '../tasks/views.ts';

/** Number of tasks that one step changes before it yields. */
const BATCH_SIZE = 5000;

/** Which tasks to change: those with these ids in the mailbox, or all if there are no ids. */
export interface BulkOperation {
  readonly mailbox: string;
  readonly taskIds: readonly string[];
  /** Only the dead letters of the group with this key, unless it is ''. */
  readonly group: string;
  /** Only the dead letters from this Unix millisecond or before, unless it is 0. */
  readonly untilMs: bigint;
}

/** The dead letters that stay because they can't be replayed, need a confirmation, or can't get the budget, and why. */
export type Refused = Record<'skipped' | 'unconfirmed' | 'unraised', { count: number; reason: string }>;

interface MailboxOwners {
  servedHere(mailbox: string): Owner;
}

/**
 * Cancels the waiting tasks of a mailbox, or deletes its dead letters or results, including those of its reply queues.
 * Leased tasks stay, and so do schedules unless they are named. `done` gets the number of changes once they are committed.
 */
export function purge(
  broker: MailboxOwners,
  clock: Clock,
  operation: BulkOperation,
  done: (count: number) => void,
): void {
  checkQualified(operation.mailbox, 'mailbox');
  applyToMatching(
    broker,
    clock,
    operation,
    (owner, slot) => owner.tasks.repairs.purge(slot, clock.now()),
    done,
  );
}

/**
 * Like {@link purge}, for what waits outside the shard of its mailbox: direct results, and the tasks behind one that is running
 * in a former shard.
 */
export function purgeHeldBack(
  owners: readonly Owner[],
  clock: Clock,
  { mailbox, taskIds }: BulkOperation,
  done: (count: number) => void,
): void {
  const ids = new Set(taskIds);
  let [count, left] = [0, owners.length];
  for (const owner of owners) {
    const { state } = owner;
    const { migrator, repairs } = owner.tasks;
    const isWaitingTask = (slot: number): boolean =>
      state.tasks.kind[slot] === Kind.task && state.tasks.state[slot] !== State.dead;
    const slots = [...migrator.heldBack().filter(isWaitingTask), ...migrator.directResults()];
    for (const slot of slots) {
      const isSelected =
        belongsTo(addresseeOf(state, slot), mailbox) && (ids.size === 0 || ids.has(fieldsOf(state, slot).id));
      if (isSelected && repairs.purge(slot, clock.now())) count++;
    }
  }
  for (const owner of owners)
    owner.settled(() => {
      if (--left === 0) done(count);
    });
}

/** The parts of the broker that a replay uses. */
export interface ReplayBroker {
  readonly replaySurvey: ReplaySurvey;
  servedHere(mailbox: string): Owner;
}

/**
 * Redrives dead letters to their original mailbox, in their original order, as if they were new. `done` gets the
 * counts once that is committed, and an error if dead letters stay because their sub-tasks could not be reached.
 */
export function replay(
  broker: ReplayBroker,
  clock: Clock,
  operation: BulkOperation & { readonly confirm?: boolean; readonly budget?: bigint },
  done: (count: number, notes: Refused & { reruns: number }, error?: HubError) => void,
): void {
  const { mailbox } = operation;
  checkSourceMailbox(mailbox);
  let reruns = 0;
  /** One confirmation accepts all risks, so the refusal has an example of each kind. */
  const examples = new Map<number, string>();
  const budget = Number(operation.budget ?? 0n) || undefined;
  const refused = {
    skipped: { count: 0, reason: '' },
    unconfirmed: { count: 0, reason: '' },
    unraised: { count: 0, reason: '' },
  };
  let surveyed: Surveys | undefined;
  let failure: HubError | undefined;
  const survey: Prepare = (owner, slots, next) =>
    broker.replaySurvey.run(owner, slots, operation.confirm === true, (error, found) => {
      failure ??= error;
      surveyed = found;
      next();
    });
  const redrive = (owner: Owner, slot: number): boolean => {
    const { state, streams, tasks, trees } = owner;
    const found = surveyed?.get(state.deadLetters.get(slot));
    if (!found) return false;
    // A confirmation for many tasks may be meant for their cleanups.
    if (operation.taskIds.length === 0 && streams.events.journalOf(slot).rerunId) {
      reruns++;
      return false;
    }
    const named = (reason: string): string => `task ${fieldsOf(state, slot).id}: ${reason}`;
    const refuse = (kind: 'skipped' | 'unraised', reason: string): false => {
      if (refused[kind].count++ === 0) refused[kind].reason = named(reason);
      return false;
    };
    const refusal = finalRefusal(owner, slot) || found.refusal;
    // A selection without ids may have the root of a sub-task too.
    if (refusal !== '')
      return refuse(budget !== undefined && operation.taskIds.length > 0 ? 'unraised' : 'skipped', refusal);
    const unraised = budgetRefusal(owner, slot, budget, found);
    if (unraised !== '') return refuse('unraised', unraised);
    const ledger = found.detachment?.ledger;
    const risks = operation.confirm
      ? []
      : [
          streams.cleanups.confirmationOf(slot),
          found.confirmation,
          trees.writer.lateRiskOf(slot, clock.now(), ledger),
        ];
    if (!risks.some(Boolean)) return tasks.repairs.redrive(slot, clock.now(), budget, undefined, ledger);
    for (const [kind, risk] of risks.entries())
      if (risk !== '' && !examples.has(kind)) examples.set(kind, named(risk));
    refused.unconfirmed = {
      count: refused.unconfirmed.count + 1,
      reason: [...examples.values()].join('. Also '),
    };
    return false;
  };
  const deadLetters = { ...operation, mailbox: deadMailbox(mailbox) };
  applyToMatching(
    broker,
    clock,
    deadLetters,
    redrive,
    (count) => done(count, { ...refused, reruns }, failure),
    survey,
  );
}

/** @throws HubError `invalid` unless dead letters may come from this mailbox. */
export function checkSourceMailbox(mailbox: string): void {
  if (mailbox.startsWith(deadMailbox('')))
    throw invalid('mailbox', 'name the original mailbox, without "dead:"');
  checkQualified(mailbox, 'mailbox');
}

/** Why the dead letter in this slot can never be replayed, or ''. */
export function finalRefusal({ state }: Owner, slot: number): string {
  if (!isFinalDeadLetter(state, slot)) return '';
  return state.tasks.deliveries[slot]! >= MAX_DELIVERIES
    ? `it has had ${MAX_DELIVERIES} deliveries; publish it again`
    : 'it has no_replay, as an A2A task has; send it again as a new task';
}

/** Why the dead letter in this slot can't be replayed with this budget, or without a new one; or ''. */
export function budgetRefusal(
  { state, trees }: Owner,
  slot: number,
  budget: number | undefined,
  { detachment }: Survey,
): string {
  if (!detachment?.needsBudget) {
    if (budget === undefined) return '';
    const kept = trees.writer.keepsTree(slot) ? trees.writer.ledgerOf(slot) : undefined;
    return raiseRefusal({ ...fieldsOf(state, slot), ledger: kept ?? new TreeLedger() }, budget);
  }
  const { earlierCost: spent = 0, budget: share = 0 } = detachment.ledger;
  if ((budget ?? share) > spent) return '';
  const problem =
    budget === undefined
      ? 'its tree has no share of its budget left for it'
      : `a budget of ${budget} is too low`;
  return `${problem}; give it a budget of its own, as a total above the ${spent} that it has used`;
}

/** Runs before each batch of tasks is changed. */
type Prepare = (owner: Owner, slots: readonly number[], next: () => void) => void;

/** Calls `action` for the selected tasks, oldest first. `done` gets the number of changes once they are committed. */
export function applyToMatching(
  broker: MailboxOwners,
  clock: Clock,
  operation: BulkOperation & { readonly batchSize?: number },
  action: (owner: Owner, slot: number) => boolean,
  done: (count: number) => void,
  prepare: Prepare = (_owner, _slots, next) => next(),
): void {
  const { mailbox, taskIds, batchSize = BATCH_SIZE } = operation;
  const owner = broker.servedHere(mailbox);
  const { state } = owner;
  const { logWriter } = owner.log;
  const { tasks, mailboxes } = state;
  const ids = new Set(taskIds);
  const found: { slot: number; order: number; tag: number }[] = [];
  const isHere = (slot: number): boolean => belongsTo(mailboxes.name(tasks.mailbox[slot]!), mailbox);
  const visit = (_owner: Owner, slot: number): void => {
    if (!isHere(slot) || tasks.state[slot] === State.leased) return;
    if (ids.size === 0 ? tasks.kind[slot] !== Kind.schedule : ids.has(fieldsOf(state, slot).id))
      found.push({ slot, order: tasks.order[slot]!, tag: tasks.tag[slot]! });
  };
  const applyToFound = (): void => {
    found.sort((a, b) => a.order - b.order);
    let count = 0;
    // A task that has ended since the scan leaves its order to its dead letter or kept result.
    const batchAt = (from: number): number[] =>
      found
        .slice(from, from + batchSize)
        .filter(({ slot, order, tag }) => state.find(order, tag, slot) === slot)
        .map(({ slot }) => slot)
        .filter((slot) => isHere(slot) && isSelected(owner, slot, operation));
    const step = (from: number): void => prepare(owner, batchAt(from), () => change(from));
    const change = (from: number): void => {
      for (const slot of batchAt(from)) if (action(owner, slot)) count++;
      if (from + batchSize < found.length) clock.soon(() => step(from + batchSize));
      else if (count === 0) done(0);
      else logWriter.after(() => done(count));
    };
    step(0);
  };
  // Results are not indexed by the id of their task, so scan all of them.
  if (ids.size === 0 || mailbox.startsWith('reply:')) {
    return runSliced(clock, scanTasks([owner], visit), (error, _ended) => {
      if (error) throw error;
      applyToFound();
    });
  }
  for (const id of ids) {
    const known = findTaskIn([owner], mailbox, id);
    const slot = known && ('slot' in known ? known.slot : known.kept);
    if (slot !== undefined) visit(owner, slot);
  }
  applyToFound();
}

/** Whether `name` is the mailbox, or one of its reply queues. */
function belongsTo(name: string, mailbox: string): boolean {
  return name === mailbox || (isReplyQueue(name) && name.startsWith(`${mailbox}#`));
}

/** Checked right before the change, because a dead letter may be replayed and fail again during the scan. */
function isSelected(owner: Owner, slot: number, { group, untilMs }: BulkOperation): boolean {
  const fairnessKey = fairnessKeyOfGroup(group);
  if (fairnessKey !== undefined) {
    if (owner.state.isKept(slot) || keysOf(owner.state, slot).fairnessKey !== fairnessKey) return false;
  } else if (group !== '' && owner.tasks.deadLetterIndex.keyOf(slot) !== group) return false;
  return untilMs === 0n || Math.floor(owner.state.deadLetters.get(slot)?.at ?? Infinity) <= untilMs;
}
