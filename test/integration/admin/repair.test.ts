import { execFileSync } from 'node:child_process';
import { existsSync, readFileSync, renameSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, test } from '@jest/globals';
import { Broker } from '../../../src/wire/gen/agenthub/v1/broker_pb.ts';
import { brokers } from '../../support/brokers/broker.ts';
import { CliProcess } from '../../support/brokers/serve.ts';
import { TestTerminal } from '../../support/brokers/terminal.ts';
import { until } from '../../support/inbox.ts';

const hub = brokers();

test('a single damaged byte stops a broker, which starts without that task once its folder is repaired', async () => {
  const broker = await hub.start({ data: { log: 'file' } });
  const publish = (id: string) =>
    broker.call(Broker.method.publish, { tasks: [{ id, to: 'planner', payload: Buffer.from(`for ${id}`) }] });
  const ids = ['a', 'b', 'c'];
  for (const id of ids) await publish(id);
  await broker.stop();

  const file = join(broker.dir, '000000000001.log');
  const content = readFileSync(file);
  content[content.indexOf('for b')]! ^= 1;
  writeFileSync(file, content);
  await expect(broker.start()).rejects.toMatchObject({
    code: 'corrupt',
    message: expect.stringContaining('agenthub repair'),
  });

  const repaired = `${broker.dir}-repaired`;
  const terminal = new TestTerminal();
  const { code, stdout } = await terminal.run('repair', broker.dir, repaired, '-o', 'json');
  expect(code).toBe(0);
  expect(JSON.parse(stdout)).toMatchObject({ lost: 1 });
  expect(readFileSync(file).equals(content)).toBe(true);
  rmSync(broker.dir, { recursive: true });
  renameSync(repaired, broker.dir);
  await broker.start();
  const { tasks } = await broker.call(Broker.method.listTasks, { mailbox: 'planner' });
  expect(tasks.map(({ id }) => id)).toEqual(['a', 'c']);
  await publish('b');
});

test('after a repair was killed, a broker and another repair refuse its destination folder', async () => {
  const broker = await hub.start({ data: { log: 'file' } });
  await broker.call(Broker.method.publish, { tasks: [{ to: 'planner' }] });
  await broker.stop();
  const damaged = `${broker.dir}-damaged`;
  renameSync(broker.dir, damaged);
  // The repair blocks when it opens this segment, after it has copied the first one.
  execFileSync('mkfifo', [join(damaged, '000000000002.log')]);
  const repair = new CliProcess(['repair', damaged, broker.dir]);
  try {
    await until(() => existsSync(join(broker.dir, '000000000001.log')));
  } finally {
    await repair.end('SIGKILL');
    rmSync(join(damaged, '000000000002.log'));
  }

  const message = expect.stringContaining('holds an incomplete repair');
  await expect(broker.start()).rejects.toMatchObject({ code: 'invalid', message });
  const terminal = new TestTerminal();
  expect(await terminal.run('repair', damaged, broker.dir)).toMatchObject({ stderr: message });
  expect(await terminal.run('repair', broker.dir, join(damaged, 'new'))).toMatchObject({ stderr: message });

  rmSync(broker.dir, { recursive: true });
  expect(await terminal.run('repair', damaged, broker.dir)).toMatchObject({ code: 0 });
  rmSync(damaged, { recursive: true });
  await broker.start();
  expect((await broker.call(Broker.method.listTasks, { mailbox: 'planner' })).tasks).toHaveLength(1);
});
