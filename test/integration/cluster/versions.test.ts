import { expect, test } from '@jest/globals';
import { DiskStorage } from '../../../src/log/file/disk.ts';
import { FileLog } from '../../../src/log/file/file-log.ts';
import { silent } from '../../../src/std/logger.ts';
import { systemClock } from '../../../src/std/system.ts';
import { Broker } from '../../../src/wire/gen/agenthub/v1/broker_pb.ts';
import { OwnerRecordWriter } from '../../../src/wire/records/owner-record-writer.ts';
import { brokers } from '../../support/brokers/broker.ts';

const hub = brokers();

test('a broker refuses to start on a log with records of a newer version', async () => {
  const broker = await hub.start({ data: { log: 'file' }, shards: 1 });
  await broker.call(Broker.method.publish, { tasks: [{ id: 'a', to: 'planner' }] });
  const epoch = broker.broker.owners[0]!.currentEpoch;
  await broker.stop();
  const log = await FileLog.open({
    storage: await DiskStorage.open(broker.dir),
    clock: systemClock,
    logger: silent,
    shards: 1,
    generation: 'any',
    sync: 'always',
  });
  const known = new OwnerRecordWriter().finishRecord(1, epoch, Date.now(), false);
  const bytes = Buffer.concat([known, Buffer.from([200])]);
  await new Promise((done) => log.append(0, { subject: 'owner', bytes, id: 'later', settles: true }, done));
  await log.close();
  await expect(broker.start()).rejects.toMatchObject({ code: 'precondition' });
});
