import { describe, expect, test } from '@jest/globals';
import { mayBegin, PendingTransition } from '../../../../src/broker/owner/log/uncommitted.ts';
import { fieldsOf } from '../../../../src/broker/owner/base/task-fields.ts';
import { State } from '../../../../src/core/shard/task-table.ts';
import { SimBrokers } from '../../../support/sim/fakes/sim-brokers.ts';
import { expectedFaults } from '../../../support/strict-logger.ts';

// The transitions that may begin, by committed state and pending transition.
test.each([
  ['queued', 'none', 'leasing requeuing ending migrating'],
  ['queued', 'leasing', 'lost requeuing ending'],
  ['leased', 'none', 'lost requeuing ending'],
  ['leased', 'lost', 'leasing ending'],
  ['leased', 'requeuing', 'ending'],
  ['suspended', 'none', 'requeuing ending migrating'],
  ['dead', 'none', 'requeuing ending migrating'],
  ['queued', 'ending', ''],
  ['queued', 'migrating', ''],
])('a task that is %s, with the pending transition %s, allows: %s', (state, pending, expected) => {
  const allowed = Object.entries(PendingTransition)
    .filter(([name, next]) => name !== 'none' && mayBegin(next, PendingTransition[pending], State[state]))
    .map(([name]) => name);
  expect(allowed.join(' ')).toBe(expected);
});

const MAILBOX = 'clerk';

test('an owner that fails while it begins to deliver does not open its dispatcher', () => {
  using _ = expectedFaults('planted');
  const [{ broker }] = new SimBrokers(1).start('a');
  const owner = broker.servedHere(MAILBOX);
  owner.delivery.dispatcher.close();
  owner.tasks.deliver = () => owner.assert(false, 0, 'planted');
  owner.deliver();
  expect(owner.isDelivering).toBe(false);
});

/** Each fault damages a table of the owner, while `held` is running and `waiting` is ready. */
const FAULTS = {
  'a ready task has a holder': ({ log }, slotOf) => (log.uncommitted.holder[slotOf('waiting')] = 99),
  'follows transition': ({ queues, log }, slotOf) => {
    const { slotOfLive } = queues.leaseTable;
    queues.leaseTable.slotOfLive = function (lease) {
      const slot = slotOfLive.call(this, lease);
      log.uncommitted.begin(slotOf('held'), PendingTransition.ending);
      return slot;
    };
  },
  'returned more credit': ({ queues }, slotOf) => (queues.leaseTable.consumer(slotOf('held')).inFlight = 0),
  'a reused slot is not clean': ({ queues }) => (queues.timers.clear = () => {}),
  'the timer is broken': ({ delivery }) => {
    delivery.dispatcher.pollLater(0);
    delivery.dispatcher.unparkAndPoll = () => {
      throw new TypeError('the timer is broken');
    };
  },
};

describe.each(['the owner', 'another broker'])('with a worker at %s', (where) => {
  test.each(Object.keys(FAULTS))('a shard recovers from the fault "%s", and runs each task once', (fault) => {
    using _ = expectedFaults(fault);
    const cluster = new SimBrokers(2);
    const { clock } = cluster;
    cluster.start('a', 'b');
    const home = cluster.ownerOf(MAILBOX);
    const owner = home.broker.servedHere(MAILBOX);
    const gateway = where === 'the owner' ? home : cluster.otherThan(home);
    const worker = gateway.connect({
      hello: { incarnation: 1 },
      attach: [{ attachment: 1, mailbox: MAILBOX, window: 1 }],
    });
    let batch = 0;
    const publish = (id) =>
      worker.send({
        publish: [{ batch: ++batch, tasks: [{ id, to: MAILBOX, noReply: true, maxRunMs: 60_000 }] }],
      });
    const complete = ({ lease }) =>
      worker.send({
        settle: [{ batch: ++batch, settlements: [{ lease, verdict: { case: 'completed', value: {} } }] }],
      });
    ['held', 'waiting'].forEach(publish);
    clock.advance(100);

    const { state } = owner;
    FAULTS[fault](owner, (id) => [...state.tasks.slots()].find((slot) => fieldsOf(state, slot).id === id));
    worker.onFrame = ({ delivery }) => delivery.forEach((one) => clock.after(5, () => complete(one)));
    complete(worker.deliveries[0]);
    clock.advance(100);
    publish('later');
    clock.advance(3000);

    expect(home.broker.metrics.ownerFailures.value).toBe(1);
    expect(worker.deliveries.map(({ task }) => task.id)).toEqual(['held', 'waiting', 'later']);
    expect(worker.settleAcks.map(({ refused }) => refused)).toEqual([[], [], []]);
    expect(home.broker.servedHere(MAILBOX).state.tasks.count).toBe(0);
  });
});
