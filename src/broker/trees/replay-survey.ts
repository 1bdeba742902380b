import { z } from 'zod';
import { namespaceOf, qualified } from '../../core/namespace.ts';
import type { DeadLetterInfo } from '../../core/shard/state.ts';
import { Outcome } from '../../core/shard/state.ts';
import { State } from '../../core/shard/task-table.ts';
import type { TreeNode } from '../../core/shard/tree-ledger.ts';
import type { TaskName } from '../../core/task-name.ts';
import type { Done } from '../../std/done.ts';
import { allOf, onValue } from '../../std/done.ts';
import { isOfStep } from '../../wire/native/streams/step-events.ts';
import { decodeEvents } from '../../wire/native/streams/stream-events.ts';
import type { RecordParts } from '../../wire/native/streams/task-record.ts';
import { readOutcome } from '../../wire/native/tasks/result.ts';
import { readTaskParent } from '../../wire/native/tasks/task-parent.ts';
import type { TreeName } from '../../wire/records/tree-message.ts';
import { PendingTransition } from '../owner/log/uncommitted.ts';
import type { Owner } from '../owner/owner.ts';
import { addresseeOf, fieldsOf } from '../owner/base/task-fields.ts';
import { isInTree } from '../owner/base/membership.ts';
import { json } from '../rpc/method.ts';
import type { Router } from '../rpc/router.ts';
import type { RecordReader } from '../tasks/records.ts';
import type { MailboxLocator, TaskCall, TaskResponse } from '../tasks/task-rpc.ts';
import { Presence, TaskRpc } from '../tasks/task-rpc.ts';
import { withEarlierRun } from '../tasks/live-task.ts';

/** How many roots are surveyed at a time, and how many descendants of each. */
const MAX_ROOTS = 100;
const SLICE = 100;

/** For each dead letter: why a descendant needs a confirmation, or ''. */
export type SubtaskReasons = ReadonlyMap<DeadLetterInfo | undefined, string | undefined>;

const JOURNAL_LOST = 'its journal was deleted, so its finished steps would run again';

const REQUEST = z.object({
  root: z.object({ mailbox: z.string(), id: z.string() }),
  replays: z.number(),
  isConfirmed: z.boolean(),
});
type Request = z.infer<typeof REQUEST>;

const FINDING = z.object({
  hasSteps: z.boolean(),
  firstAcceptedAt: z.number(),
  /** Why the task may continue only after a confirmation, or ''. */
  confirmation: z.string(),
  /** The task runs again, and has lost its journal. */
  isLost: z.boolean(),
});
type Finding = z.infer<typeof FINDING>;

const SURVEY_SUBTASK = {
  name: 'SurveySubtask',
  request: json('survey of a sub-task', REQUEST),
  response: json('state of a sub-task', FINDING),
};

/**
 * Asks the descendants that would continue, before the dead letter of their root is replayed. The ledger is not enough: the
 * report of an end may be on its way or lack its run, and a journal may have been deleted since.
 */
export class ReplaySurvey {
  private readonly router: Router;
  private readonly records: RecordReader;
  private readonly rpc: TaskRpc<Request, Finding>;

  constructor(router: Router, broker: MailboxLocator, records: RecordReader) {
    this.router = router;
    this.records = records;
    this.rpc = new TaskRpc(router, broker, SURVEY_SUBTASK, (call, done) => this.inspectLocally(call, done));
  }

  /** Completes the ledgers of the dead roots in these slots. A dead letter that changes meanwhile gets no entry. */
  run(owner: Owner, slots: readonly number[], isConfirmed: boolean, done: Done<SubtaskReasons>): void {
    const { deadLetters } = owner.state;
    const roots = slots.map((slot) => ({ slot, deadLetter: deadLetters.get(slot) }));
    const surveyed = new Map<DeadLetterInfo | undefined, string | undefined>();
    const ask = (from: number): void => {
      if (from >= roots.length) return done(undefined, surveyed);
      const some = roots
        .slice(from, from + MAX_ROOTS)
        .filter((root) => deadLetters.get(root.slot) === root.deadLetter);
      const next = (reasons: readonly (string | undefined)[]): void => {
        for (const [index, { deadLetter }] of some.entries()) surveyed.set(deadLetter, reasons[index]);
        ask(from + MAX_ROOTS);
      };
      allOf(
        some,
        ({ slot }, found: Done<string | undefined>) => this.survey(owner, slot, isConfirmed, found),
        onValue(done, next),
      );
    };
    ask(0);
  }

  private survey(owner: Owner, slot: number, isConfirmed: boolean, done: Done<string | undefined>): void {
    const { state, trees, log } = owner;
    const { clock } = this.router.options;
    const nodes = trees.writer.ledgerOf(slot)?.unsuccessful() ?? [];
    if (nodes.length === 0) return done(undefined, trees.writer.leftBehindOf(slot));
    const root = { mailbox: addresseeOf(state, slot), id: fieldsOf(state, slot).id };
    const deadLetter = state.deadLetters.get(slot);
    let confirmation = '';
    const ask = (from: number): void => {
      const slice = nodes.slice(from, from + SLICE);
      const onFindings = (findings: readonly Finding[]): void => {
        const isSame =
          state.deadLetters.get(slot) === deadLetter &&
          log.uncommitted.transition[slot] === PendingTransition.none;
        // The router ends the call of an owner that has stopped.
        if (!owner.serving) return;
        if (!isSame) return done(undefined, undefined);
        for (const [index, finding] of findings.entries()) {
          const { number, mailbox, id } = slice[index]!;
          store(owner, slot, number, finding, isConfirmed);
          if (finding.confirmation !== '')
            confirmation ||= `sub-task ${id} in ${mailbox}: ${finding.confirmation}`;
        }
        if (from + SLICE < nodes.length) clock.soon(() => ask(from + SLICE));
        else {
          const reasons = trees.writer.keepsTree(slot) ? [confirmation, trees.writer.leftBehindOf(slot)] : [];
          done(undefined, reasons.filter(Boolean).join('; '));
        }
      };
      allOf<TreeNode, Finding>(
        slice,
        (node, found) => this.inspect(node, { root, replays: node.replays ?? 0, isConfirmed }, found),
        onValue(done, onFindings),
      );
    };
    ask(0);
  }

  private inspect(node: TreeNode, request: Request, done: Done<Finding>): void {
    const task: TaskName = {
      mailbox: qualified(namespaceOf(request.root.mailbox), node.mailbox),
      id: node.id,
    };
    const respond = (record?: RecordParts): void => done(undefined, findingOfEnded(node, request, record));
    const onResponse: Done<TaskResponse<Finding>> = (error, response) => {
      // An imported ledger may name a descendant that can't exist.
      if (error) return error.code === 'invalid' ? respond() : done(error, undefined);
      if (response.value) return done(undefined, response.value);
      if (node.outcome !== 0 && node.firstAcceptedAt) respond();
      else this.records.get(task, onValue(done, respond));
    };
    this.rpc.call(task, request, onResponse, { isExpected: true });
  }

  private inspectLocally(call: TaskCall<Request>, done: Done<TaskResponse<Finding>>): void {
    withEarlierRun(call, this.router.options.clock, done, (owner, slot) => {
      const { state, streams, trees } = owner;
      const respond = (confirmation: string): void => {
        const [hasSteps, firstAcceptedAt] = [
          trees.writer.keepsTree(slot),
          trees.writer.firstAcceptedAt(slot),
        ];
        const value = { hasSteps, firstAcceptedAt, confirmation, isLost: false };
        owner.settled(() => done(undefined, { presence: Presence.here, value }));
      };
      if (state.tasks.state[slot] !== State.dead) return respond('');
      // A detached sub-task has a tree of its own.
      const onSurvey = (reason: string | undefined): void =>
        reason === undefined
          ? this.inspectLocally(call, done)
          : respond(streams.cleanups.confirmationOf(slot) || reason);
      this.survey(owner, slot, call.argument.isConfirmed, onValue(done, onSurvey));
    });
  }
}

/** What the ledger and the history know of a descendant that its shard no longer has. */
function findingOfEnded(node: TreeNode, tree: TreeName, found: RecordParts | undefined): Finding {
  const record =
    found && isInTree(readTaskParent(found.task, 0, found.task.length), tree) ? found : undefined;
  const hasSteps =
    node.hasSteps === true ||
    (record !== undefined && (Boolean(record.sealed?.length) || decodeEvents(record.events).some(isOfStep)));
  const isLost = hasSteps && !(record && readOutcome(record.result) === Outcome.succeeded);
  const firstAcceptedAt = node.firstAcceptedAt ?? record?.acceptedAt ?? 0;
  return { hasSteps, firstAcceptedAt, confirmation: isLost ? JOURNAL_LOST : '', isLost };
}

function store(
  { trees, log }: Owner,
  slot: number,
  number: number,
  finding: Finding,
  isConfirmed: boolean,
): void {
  const node = trees.writer.ledgerOf(slot)!.nodes[number - 1]!;
  const added = {
    ...(finding.hasSteps && !node.hasSteps && { hasSteps: true }),
    ...(finding.firstAcceptedAt > 0 && !node.firstAcceptedAt && { firstAcceptedAt: finding.firstAcceptedAt }),
    ...(finding.isLost && isConfirmed && { mayRestart: true }),
  };
  if (Object.keys(added).length === 0) return;
  trees.writer.change(slot, { nodes: [{ ...node, ...added }] });
  log.logWriter.touch();
}
