import { create } from '@bufbuild/protobuf';
import { BatchAck } from '../../../../src/broker/ingress/batch-ack.ts';
import { TaskImporter } from '../../../../src/broker/ingress/task-importer.ts';
import { addresseeOf, fieldsOf } from '../../../../src/broker/owner/base/task-fields.ts';
import { State } from '../../../../src/core/shard/task-table.ts';
import { Throttles } from '../../../../src/core/throttles.ts';
import type { ImportedTask } from '../../../../src/wire/gen/agenthub/v1/admin_pb.ts';
import { SendInputRequestSchema } from '../../../../src/wire/gen/agenthub/v1/broker_pb.ts';
import { isSchedule } from '../../../../src/wire/native/tasks/schedule.ts';
import { TaskReader } from '../../../../src/wire/native/tasks/task.ts';
import { textContent } from '../../clients/event-text.ts';
import { SeededRandom } from '../../random.ts';
import { ArrivalChecker } from '../checkers/arrival-checker.ts';
import { observeAll } from '../checkers/shadows.ts';
import type { Backup, BackupEntry } from '../backup.ts';
import { SimClient } from '../traffic/client.ts';
import { LateOrphans } from '../traffic/late-orphans.ts';
import type { StepWorkload } from '../traffic/steps/step-workload.ts';
import { TreeWorkload } from '../traffic/tree-workload.ts';
import { runWithKeys } from './key-worlds.ts';
import type { Ledger, TaskHistory } from '../checkers/ledger.ts';
import { SimRecordStore } from '../fakes/record-store.ts';
import { withoutLease } from '../checkers/task-view.ts';
import type { Workload, WorldOptions } from './world.ts';
import { World } from './world.ts';

/** The longest time that a question waits for its answer, in milliseconds. */
const ANSWER_MS = 200;

/**
 * Restores a backup into a new broker with a plan of its own, and runs that broker with faults until all restored work
 * has ended. As the manual advises, the workers start after the restore.
 *
 * @param source the ledger of the world that the backup comes from
 * @param sourceSteps the tasks with steps of that world, if it has any
 * @throws InvariantViolation
 */
export function runRestored(
  seed: number,
  backup: Backup,
  source: Ledger,
  options: WorldOptions,
  sourceSteps?: StepWorkload,
): void {
  const arrivals: ArrivalChecker = new ArrivalChecker(
    () => world,
    (view) => withoutLease(view, backup.at),
  );
  const orphans = new LateOrphans();
  const random = new SeededRandom(~seed);
  const plain: Workload = {
    limits: { mailboxDepth: 10_000 },
    throttles: Throttles.none,
    store: new SimRecordStore(random, 3),
    observe: observeAll(arrivals.observe, orphans.observe),
    createClient: (name, behavior, environment) => new SimClient(name, behavior, environment),
  };
  const steps = sourceSteps?.continuedFrom(backup);
  const workload = steps?.addTo(plain, new TreeWorkload(random, 1)) ?? plain;
  const attachments: (() => void)[] = [];
  const createClient: Workload['createClient'] = (name, behavior, environment, streams) => {
    if (environment.faultsStopped) return workload.createClient(name, behavior, environment, streams);
    const idle = { ...behavior, subscriptions: [], actMs: Infinity };
    const client = workload.createClient(name, idle, environment, streams);
    for (const subscription of behavior.subscriptions) attachments.push(() => client.attach(subscription));
    return client;
  };
  const startMs = backup.at + source.skewMs;
  const world = new World(seed, { ...options, workload: { ...workload, createClient }, startMs });
  world.ledger.restoring(source);
  if (backup.blobs) world.offloading?.blobs.copyFrom(backup.blobs, 'uploads');
  const run = (): void => {
    // Like `agenthub restore`, which sends a schedule after its unfinished run.
    const rank = ({ exported: { content } }: BackupEntry): number =>
      content.case === 'task' && isSchedule(content.value) ? 1 : 0;
    for (const entry of backup.entries.toSorted((a, b) => rank(a) - rank(b))) {
      arrivals.expect(entry.source);
      restore(world, entry);
    }
    for (const attach of attachments) attach();
    attendToWaits(world, orphans);
    steps?.restored();
    world.run();
  };
  runWithKeys(world, steps ? () => steps.runIn(world, run) : run);
}

/** Imports an entry again and again, until the broker acknowledges it. */
function restore(world: World, { exported, source }: BackupEntry): void {
  let isAccepted = false;
  const send = (): void => {
    const [broker] = world.brokers;
    if (!broker) return void world.clock.after(5, send);
    const importer = new TaskImporter(broker.log.generation, broker.shardMap);
    const ack = new BatchAck(1, ({ refused }) => {
      if (refused.length > 0) world.clock.after(5, send);
      else isAccepted = true;
    });
    broker.ingress.import(importer.convert(exported), 0, ack);
  };
  send();
  world.until(`${exported.mailbox} ${source?.id ?? exported.resultId} is restored`, () => isAccepted);
  if (!source) return;
  const history = historyOf(world.ledger, exported);
  history.acked = true;
  // The requester of a dead letter may have taken the result before the backup.
  history.purgeRequested = exported.deadReason !== '';
  // An ancestor may fail after the restore, which cancels its sub-tasks.
  history.cancelRequested ||= history.fields.parent?.detached === false;
  // No model of the restored trees says when a root keeps the failure of a sub-task from its requester.
  history.mayLoseFailure = history.fields.keepResult && history.fields.parent !== undefined;
}

function historyOf(ledger: Ledger, { content, mailbox }: ImportedTask): TaskHistory {
  const bytes = Buffer.from(content.value!);
  return ledger.historyOf(new TaskReader().read(bytes, 0, bytes.length), mailbox);
}

/** Answers questions, and cancels orphans. Tasks with steps have their own callers. */
function attendToWaits(world: World, orphans: LateOrphans): void {
  world.clock.after(world.random.float() * ANSWER_MS, () => {
    for (const { owners, inputs } of world.brokers) {
      for (const owner of owners) orphans.cancelWaiting(owner, world.clock.now());
      for (const { state } of owners) {
        for (const slot of state.tasks.slots()) {
          if (state.tasks.state[slot] !== State.suspended || state.hasSteps(slot)) continue;
          const task = { mailbox: addresseeOf(state, slot), taskId: fieldsOf(state, slot).id };
          const input = {
            ...task,
            inputId: 'restored',
            content: textContent('restored'),
            questionNumber: state.streams.get(slot)!.waitNumber,
          };
          inputs.send(create(SendInputRequestSchema, input), () => {});
        }
      }
    }
    attendToWaits(world, orphans);
  });
}
