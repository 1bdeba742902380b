import { z } from 'zod';
import { namespaceOf, qualified } from '../../core/namespace.ts';
import type { DeadLetterInfo } from '../../core/shard/state.ts';
import { Outcome } from '../../core/shard/state.ts';
import { State } from '../../core/shard/task-table.ts';
import type { LedgerChange, TreeLedger, TreeNode } from '../../core/shard/tree-ledger.ts';
import type { TaskName } from '../../core/task-name.ts';
import type { Done } from '../../std/done.ts';
import { allOf, onValue } from '../../std/done.ts';
import { isOfStep } from '../../wire/native/streams/step-events.ts';
import { decodeEvents } from '../../wire/native/streams/stream-events.ts';
import type { RecordParts } from '../../wire/native/streams/task-record.ts';
import { readOutcome } from '../../wire/native/tasks/result.ts';
import { readTaskParent } from '../../wire/native/tasks/task-parent.ts';
import { PendingTransition } from '../owner/log/uncommitted.ts';
import type { Owner } from '../owner/owner.ts';
import { addresseeOf, fieldsOf, isFinalDeadLetter, parentOf } from '../owner/base/task-fields.ts';
import { isInTree, treeOfNode } from '../owner/base/membership.ts';
import { json } from '../rpc/method.ts';
import type { Router } from '../rpc/router.ts';
import type { RecordReader } from '../tasks/records.ts';
import type { MailboxLocator, TaskCall, TaskResponse } from '../tasks/task-rpc.ts';
import { Presence, TaskRpc } from '../tasks/task-rpc.ts';
import { withEarlierRun } from '../tasks/live-task.ts';
import { Ancestors } from './ancestors.ts';
import type { Detachment } from './detacher.ts';
import { Detacher } from './detacher.ts';

/** How many roots are surveyed at a time, and how many descendants of each. */
const MAX_ROOTS = 100;
const SLICE = 100;

/** What the tree of a dead letter means for its replay. */
export interface Survey {
  /** Why a sub-task can't be replayed by itself, or ''. */
  readonly refusal: string;
  /** Why an ancestor or a descendant needs a confirmation, or ''. */
  readonly confirmation: string;
  /** Set for an attached sub-task that can be replayed. */
  readonly detachment?: Detachment;
}

/** For each dead letter. */
export type Surveys = ReadonlyMap<DeadLetterInfo | undefined, Survey | undefined>;

/** The parts of the broker that {@link ReplaySurvey} needs. */
type SurveyBroker = MailboxLocator & { readonly cluster: { readonly level: number } };

const JOURNAL_LOST = 'its journal was deleted, so its finished steps would run again';
const RESULT_LOST = 'its result was deleted, so it may run again';

const REQUEST = z.object({
  root: z.object({ mailbox: z.string(), id: z.string() }),
  replays: z.number(),
  isConfirmed: z.boolean(),
  /** The task has succeeded, and only its kept result matters. */
  needsResult: z.boolean().default(false),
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
 * report of an end may be on its way or lack its run, and a journal may have been deleted since. For the dead letter of a sub-task,
 * the {@link Detacher} first asks its ancestors.
 */
export class ReplaySurvey {
  private readonly router: Router;
  private readonly broker: SurveyBroker;
  private readonly records: RecordReader;
  private readonly ancestors: Ancestors;
  private readonly rpc: TaskRpc<Request, Finding>;

  constructor(router: Router, broker: SurveyBroker, records: RecordReader) {
    this.broker = broker;
    this.ancestors = new Ancestors(router, broker, records);
    this.router = router;
    this.records = records;
    this.rpc = new TaskRpc(router, broker, SURVEY_SUBTASK, (call, done) => this.inspectLocally(call, done));
  }

  /** Completes the ledgers of the dead roots in these slots. A dead letter that changes meanwhile gets no entry. */
  run(owner: Owner, slots: readonly number[], isConfirmed: boolean, done: Done<Surveys>): void {
    const { deadLetters } = owner.state;
    const roots = slots.map((slot) => ({ slot, deadLetter: deadLetters.get(slot) }));
    const surveyed = new Map<DeadLetterInfo | undefined, Survey | undefined>();
    const ask = (from: number): void => {
      if (from >= roots.length) return done(undefined, surveyed);
      const some = roots
        .slice(from, from + MAX_ROOTS)
        .filter((root) => deadLetters.get(root.slot) === root.deadLetter);
      const next = (surveys: readonly (Survey | undefined)[]): void => {
        for (const [index, { deadLetter }] of some.entries()) surveyed.set(deadLetter, surveys[index]);
        ask(from + MAX_ROOTS);
      };
      const detacher = new Detacher(
        this.ancestors,
        this.broker.cluster.level,
        this.router.options.clock.now(),
      );
      allOf(
        some,
        ({ slot }, found: Done<Survey | undefined>) =>
          this.examine(owner, slot, isConfirmed, detacher, found),
        onValue(done, next),
      );
    };
    ask(0);
  }

  private examine(
    owner: Owner,
    slot: number,
    isConfirmed: boolean,
    detacher: Detacher,
    done: Done<Survey | undefined>,
  ): void {
    const survey = (detachment?: Detachment): void => {
      const respond = (reason: string | undefined): void => {
        if (reason === undefined) return done(undefined, undefined);
        const confirmation = [detachment?.confirmation, reason].filter(Boolean).join('; ');
        done(undefined, { refusal: '', confirmation, ...(detachment && { detachment }) });
      };
      this.survey(owner, slot, isConfirmed, onValue(done, respond), detachment?.ledger);
    };
    if (parentOf(owner.state, slot)?.detached !== false || isFinalDeadLetter(owner.state, slot))
      return survey();
    detacher.examine(
      owner,
      slot,
      onValue(done, (found) => {
        if (typeof found === 'object') survey(found);
        else done(undefined, found === undefined ? undefined : { refusal: found, confirmation: '' });
      }),
    );
  }

  /** Completes the ledger of the task, or the one that it is `detached` with. */
  private survey(
    owner: Owner,
    slot: number,
    isConfirmed: boolean,
    done: Done<string | undefined>,
    detached?: TreeLedger,
  ): void {
    const { state, trees, log } = owner;
    const { clock } = this.router.options;
    const ledger = detached ?? trees.writer.ledgerOf(slot);
    const nodes = ledger ? [...ledger.unsuccessful(), ...ledger.formerResults()] : [];
    if (!ledger || nodes.length === 0) return done(undefined, trees.writer.leftBehindOf(slot, detached));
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
          const changed = changesOf(
            (detached ?? trees.writer.ledgerOf(slot)!).nodes[number - 1]!,
            finding,
            isConfirmed,
          );
          if (changed && detached) detached.apply(changed);
          else if (changed) {
            trees.writer.change(slot, changed);
            log.logWriter.touch();
          }
          if (finding.confirmation !== '')
            confirmation ||= `sub-task ${id} in ${mailbox}: ${finding.confirmation}`;
        }
        if (from + SLICE < nodes.length) clock.soon(() => ask(from + SLICE));
        else {
          const reasons =
            detached || trees.writer.keepsTree(slot)
              ? [confirmation, trees.writer.leftBehindOf(slot, detached)]
              : [];
          done(undefined, reasons.filter(Boolean).join('; '));
        }
      };
      allOf<TreeNode, Finding>(
        slice,
        (node, found) =>
          this.inspect(
            node,
            {
              ...treeOfNode(root, ledger, node),
              isConfirmed,
              needsResult: node.outcome === Outcome.succeeded,
            },
            found,
          ),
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
    if (call.argument.needsResult) {
      const found = call.find();
      const isKept = found && !('slot' in found) && found.kept !== undefined;
      const value = { hasSteps: false, firstAcceptedAt: 0, confirmation: '', isLost: false };
      return done(
        undefined,
        isKept ? { presence: Presence.here, value } : { presence: found ? Presence.ended : Presence.unknown },
      );
    }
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
function findingOfEnded(node: TreeNode, tree: Request, found: RecordParts | undefined): Finding {
  const record =
    found && isInTree(readTaskParent(found.task, 0, found.task.length), tree) ? found : undefined;
  const hasSteps =
    node.hasSteps === true ||
    (record !== undefined && (Boolean(record.sealed?.length) || decodeEvents(record.events).some(isOfStep)));
  const isLost = hasSteps && !(record && readOutcome(record.result) === Outcome.succeeded);
  const firstAcceptedAt = node.firstAcceptedAt ?? record?.acceptedAt ?? 0;
  if (tree.needsResult) return { hasSteps, firstAcceptedAt, confirmation: RESULT_LOST, isLost: true };
  return { hasSteps, firstAcceptedAt, confirmation: isLost ? JOURNAL_LOST : '', isLost };
}

function changesOf(node: TreeNode, finding: Finding, isConfirmed: boolean): LedgerChange | undefined {
  const added = {
    ...(finding.hasSteps && !node.hasSteps && { hasSteps: true }),
    ...(finding.firstAcceptedAt > 0 && !node.firstAcceptedAt && { firstAcceptedAt: finding.firstAcceptedAt }),
    ...(finding.isLost && isConfirmed && { mayRestart: true }),
  };
  return Object.keys(added).length === 0 ? undefined : { nodes: [{ ...node, ...added }] };
}
