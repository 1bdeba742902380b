import { expect, test } from '@jest/globals';
import { Cli } from '../../../../../src/cli/cli.ts';
import { run } from '../../../../../src/cli/run.ts';
import { HubError } from '../../../../../src/std/errors.ts';
import { Outcome } from '../../../../../src/wire/gen/agenthub/v1/task_pb.ts';
import { FakeBroker, leaseNo } from '../../../../support/brokers/fake-broker.ts';
import { TestTerminal } from '../../../../support/brokers/terminal.ts';

/** A command line that is connected to a broker. */
async function connected(): Promise<{ broker: FakeBroker; terminal: TestTerminal; cli: Cli }> {
  const broker = new FakeBroker();
  const hub = await broker.connected();
  const terminal = new TestTerminal();
  const cli = new Cli(terminal, broker.clock, '0.0.0');
  cli.connect = () => Promise.resolve(hub);
  return { broker, terminal, cli };
}

test.each([
  ['task', 'result', 'alice'],
  ['work', 'alice', '--exec', 'cat'],
])('%s %s exits on the first Ctrl-C, even while no broker owns the mailbox', async (...args) => {
  const { broker, terminal, cli } = await connected();
  broker.autoReplies.attached = false;
  const code = run(args, cli);
  await broker.pass(1_000);
  terminal.interrupt();
  await broker.pass(1_000);
  expect(await code).toBe(0);
});

test('task result --follow reports the error that closed its session', async () => {
  const { broker, terminal, cli } = await connected();
  const code = run(['task', 'result', 'alice', '--follow'], cli);
  await broker.pass(1_000);
  broker.link.break(new HubError('unauthenticated', 'the token has expired'));
  await broker.pass(1_000);
  expect(await code).toBe(6);
  expect(terminal.stderr.text).toContain('the token has expired');
});

test('the --wait of task result starts when the mailbox is attached', async () => {
  const { broker, terminal, cli } = await connected();
  broker.autoReplies.attached = false;
  const code = run(['task', 'result', 'alice', '--wait', '1s'], cli);
  // The shard of the mailbox is moving.
  await broker.pass(2_500);
  broker.link.send({ attached: [{ attachment: 1 }] });
  await broker.pass(500);
  broker.link.deliverResult(1, leaseNo(1), { taskId: 'a', to: 'x', outcome: Outcome.SUCCEEDED });
  await broker.pass(2_000);
  expect(await code).toBe(0);
  expect(terminal.stdout.text).toContain('a of x succeeded');
});
