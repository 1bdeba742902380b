import { describe, expect, jest, test } from '@jest/globals';
import { EXPIRED } from '../../../../../src/core/requeue-cause.ts';
import { exportTask } from '../../../../../src/broker/queries/backup/task-export.ts';
import { BulkOperations } from '../../../../../src/broker/admin/bulk-operations.ts';
import { RetentionSweeper } from '../../../../../src/broker/owner/tasks/retention.ts';
import { findTaskIn } from '../../../../../src/broker/tasks/views.ts';
import { Flag, State } from '../../../../../src/core/shard/task-table.ts';
import { SlotChange } from '../../../../../src/wire/gen/agenthub/v1/session_pb.ts';
import { WaitKind } from '../../../../../src/wire/gen/agenthub/v1/stream_pb.ts';
import { Run, stepOf, TASK } from '../streams/journal-run.ts';

const CHILD = { id: 'child', to: 'type:unserved', parent: TASK };

function find({ cluster }, id = TASK.id) {
  return findTaskIn(cluster.ownerOf(TASK.mailbox).broker.owners, TASK.mailbox, id);
}

/** Loses workers while `handle` has the task, until the task is dead. Returns the attempt of each delivery. */
function loseWorkers(run, count, handle) {
  const attempts = [];
  while (attempts.length < count) {
    attempts.push(run.next().attempt);
    handle();
    const { owner, slot } = find(run);
    owner.endSession(owner.queues.leaseTable.holderOf(slot), EXPIRED);
    run.pass(50);
    if (owner.state.tasks.state[slot] === State.dead) break;
    run.worker = run.attach();
  }
  return attempts;
}

function request(run, ms = 50) {
  run.publish(CHILD);
  run.write({ slot: SlotChange.RELEASE });
  run.pass(ms);
}

describe('the loss of a worker', () => {
  test('costs a waiting parent no attempt, and does not make it a suspect', () => {
    const run = new Run({ maxAttempts: 3, backoffMs: 1 });
    for (const [count, ms] of [
      [20, 50],
      [1, 61_000],
      [20, 50],
    ])
      expect(loseWorkers(run, count, () => request(run, ms))).toEqual(Array(count).fill(1));
    loseWorkers(run, 1, () => run.pass(50));
    const { owner, slot } = find(run);
    expect(owner.state.tasks.flags[slot] & Flag.suspect).toBe(0);
    expect(run.next().attempt).toBe(2);
  });

  test('ends a waiting parent that has a single attempt', () => {
    const run = new Run({ maxAttempts: 1 });
    expect(loseWorkers(run, 9, () => request(run))).toEqual([1]);
  });

  test('counts once the children have ended, because their results may crash the worker', () => {
    const run = new Run({ maxAttempts: 3, backoffMs: 1 });
    loseWorkers(run, 1, () => request(run));
    run.call((broker, done) => broker.cancel(CHILD.to, CHILD.id, '', done));
    run.pass(100);
    expect(loseWorkers(run, 9, () => request(run))).toEqual([1, 2, 3]);
  });

  test('ends a parent that crashes every worker while it waits', () => {
    const run = new Run({ maxAttempts: 3, backoffMs: 1 });
    expect(loseWorkers(run, 99, () => request(run))).toEqual([...Array(20).fill(1), 1, 2, 3]);
  });
});

test('the dead letter of a child with steps outlasts its retention until its root has ended', () => {
  const run = new Run();
  const root = run.next();
  run.write({ slot: SlotChange.RELEASE });
  run.publish({ ...CHILD, to: TASK.mailbox });
  run.next();
  run.write({ steps: [stepOf('pay')] });
  run.fail(false);
  const sweep = () => {
    const retention = {
      taskMs: 1e9,
      resultMs: 1e9,
      deadLetterMs: 0,
      deadPerMailbox: 9,
      resultsPerMailbox: 9,
    };
    const trees = {
      areResultsNeeded: (...args) => run.gateway.broker.neededResults.check(...args),
      isAnyUnfinished() {},
      nearLimit() {},
    };
    new RetentionSweeper(find(run).owner, run.cluster.clock, retention, trees).sweep();
    run.pass(100);
    return find(run, CHILD.id);
  };
  expect('slot' in sweep()).toBe(true);
  run.delivery = root;
  run.settle('completed', {});
  expect('slot' in sweep()).toBe(false);
});

test.each(['purge', 'redrive'])('a %s spares a dead child whose next run is on its way', (operation) => {
  const run = new Run();
  const start = () => {
    const root = run.next();
    run.write({ slot: SlotChange.RELEASE });
    run.publish({ ...CHILD, to: TASK.mailbox, parent: { ...TASK, detached: operation === 'redrive' } });
    return { root, child: run.next() };
  };
  const first = start();
  run.write({ steps: [stepOf('pay')] });
  run.fail(false);
  run.delivery = first.root;
  run.fail(false);
  run.delivery = first.child;
  run.pass(100);
  const { owner, slot } = find(run, CHILD.id);
  const { trees, tasks } = owner;
  tasks.repairs.redrive(find(run).slot, run.cluster.clock.now());
  const addChild = trees.writer.addChild.bind(trees.writer);
  const spy = jest.spyOn(trees.writer, 'addChild').mockImplementationOnce((...args) => {
    tasks.repairs[operation](slot, run.cluster.clock.now());
    return addChild(...args);
  });
  const { task } = start().child;
  expect(spy).toHaveBeenCalledTimes(1);
  expect([task.id, task.parent?.replays]).toEqual([CHILD.id, 1]);
  expect(Buffer.concat(task.continuation.journal.events).toString()).toContain('pay');
});

describe('a restore', () => {
  /** A new cluster with these tasks of the run. */
  async function restored(source, ids) {
    const tasks = ids.map((id) => {
      const { owner, slot } = find(source, id);
      const from = { generation: 'g', now: source.cluster.clock.now() };
      return source.call((_, done) => exportTask(owner, slot, from, done));
    });
    const run = new Run({ id: 'other', to: CHILD.to });
    const imported = new BulkOperations(run.gateway.broker, run.cluster.clock).import({ tasks });
    run.pass(100);
    await imported;
    return run;
  }

  test('continues an idle parent, because the backup may lack the end of its child', async () => {
    const source = new Run();
    source.next();
    request(source);
    const entries = [
      { entry: { case: 'header', value: { replayVersion: 2 } } },
      { entry: { case: 'openWait', value: { id: 'w', kind: WaitKind.SLEEP, durationMs: 86_400_000n } } },
    ];
    source.write({ entries });
    source.suspend({ idle: { waits: ['w'], subtasks: [CHILD.id], event: {} } });
    expect((await restored(source, [TASK.id])).next().task.id).toBe(TASK.id);
  });

  test('keeps the offloaded journal of a cut-off child for the replay of its root', async () => {
    const source = new Run({}, { cacheBytes: 1000 });
    const start = (run) => {
      const root = run.next();
      run.write({ slot: SlotChange.RELEASE });
      run.publish({ ...CHILD, to: TASK.mailbox });
      return { root, child: run.next() };
    };
    const first = start(source);
    source.write({ steps: [stepOf('pay', 'x'.repeat(20_000))] });
    source.delivery = first.root;
    source.fail(false);
    source.pass(3000);
    const { owner, slot } = find(source, CHILD.id);
    expect(owner.state.offloadedOf(slot)).toBeDefined();
    const run = await restored(source, [CHILD.id, TASK.id]);
    run.replay();
    const { child } = start(run);
    expect(child.acceptedAtMs).toBe(first.child.acceptedAtMs);
    expect(Buffer.concat(child.task.continuation.journal.events).toString()).toContain('x'.repeat(20_000));
  });
});
