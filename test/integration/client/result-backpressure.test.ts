import { expect, test } from '@jest/globals';
import { HubError } from '../../../src/std/errors.ts';
import { Agent } from '../../support/clients/agent.ts';
import { brokers } from '../../support/brokers/broker.ts';

const { start } = brokers();

test.each(['accepts', 'refuses'])(
  'tasks wait while 8 MiB of results are in transit, until their shard %s them, even while another shard fails',
  async (outcome) => {
    const server = await start();
    const { ingress } = server.broker;
    const forward = ingress.forward.bind(ingress);
    const held: Parameters<typeof forward>[] = [];
    const full = new HubError('exhausted', 'the log is full');
    const failing = server.broker.ownerOf('reply:cy')!.shard;
    ingress.forward = (...args) => (args[0] === failing ? args[3](full) : void held.push(args));
    const agent = await Agent.connect(server);
    await agent.attach(1, 'bob');
    await agent.publish([{ to: 'bob', requester: 'cy' }]);
    agent.complete((await agent.delivery()).lease);
    await agent.settled();
    for (let count = 0; count < 3; count++) {
      await agent.publish([{ to: 'bob', requester: 'ann' }]);
      agent.complete((await agent.delivery()).lease, { payload: new Uint8Array(3 * 2 ** 20) });
      await agent.settled();
    }

    await agent.publish([{ id: 'next', to: 'bob' }]);
    const { state } = server.broker.ownerOf('bob')!;
    const { leaseTable } = server.broker.ownerOf('bob')!.queues;
    expect([state.tasks.count, leaseTable.count()]).toEqual([1, 0]);

    if (outcome === 'accepts') forward(...held[0]!);
    else held[0]![3](full);
    expect(await agent.ids(1)).toEqual(['next']);
  },
);
