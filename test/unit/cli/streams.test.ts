import { expect, test } from '@jest/globals';
import { answerCommand, quoted } from '../../../src/client/tasks/task-commands.ts';
import { Cli } from '../../../src/cli/cli.ts';
import { run } from '../../../src/cli/run.ts';
import { Outcome } from '../../../src/wire/gen/agenthub/v1/task_pb.ts';
import { FakeBroker } from '../../support/brokers/fake-broker.ts';
import { TestTerminal } from '../../support/brokers/terminal.ts';

/** A command line that is connected to a fake broker. */
async function connected(): Promise<{ broker: FakeBroker; terminal: TestTerminal; cli: Cli }> {
  const broker = new FakeBroker();
  const hub = await broker.connected();
  const terminal = new TestTerminal();
  const cli = new Cli(terminal, broker.clock, '0.0.0');
  cli.connect = () => Promise.resolve(hub);
  return { broker, terminal, cli };
}

test('task search warns about each gap in the search index', async () => {
  const { broker, terminal, cli } = await connected();
  broker.link.answer = { gaps: [{ sinceMs: 1_000n, untilMs: 2_000n }] };
  const code = run(['task', 'search', '--json'], cli);
  await broker.pass(2_000);
  expect([await code, terminal.stdout.text]).toEqual([0, '[]\n']);
  expect(terminal.stderr.text).toBe(
    'warning: the search index lacks tasks that ended from 1970-01-01T00:00:01.000Z to 1970-01-01T00:00:02.000Z\n',
  );
});

test('task search can ignore case, and warns about the tasks that it could not search whole', async () => {
  const { broker, terminal, cli } = await connected();
  broker.link.answer = { partlySearched: 2 };
  const code = run(['task', 'search', '--text', 'a', '--ignore-case'], cli);
  await broker.pass(2_000);
  expect([await code, broker.link.calls]).toMatchObject([0, [{ text: 'a', ignoreCase: true }]]);
  expect(terminal.stderr.text).toContain('warning: the text may also be in 2 more of the tasks');
});

test('task follow exits with 4 if the broker does not store all output of a task that has succeeded', async () => {
  const { broker, terminal, cli } = await connected();
  const code = run(['task', 'follow', '1', '--mailbox', 'alice'], cli);
  await broker.pass(1);
  const end = { result: { taskId: '1', outcome: Outcome.SUCCEEDED }, incomplete: true };
  broker.link.eventCalls[0]!.send(9, { event: { case: 'end', value: end } });
  await broker.pass(2_000);
  expect(await code).toBe(4);
  expect(terminal.stderr.text).toContain('does not store all of its output');
});

test.each([
  ['$(reboot)', "agenthub task answer '$(reboot)' <answer> --mailbox type:a --question 2"],
  ['a\u202e1', "agenthub task answer $'a\\342\\200\\2561' <answer> --mailbox type:a --question 2"],
  ['--help', 'agenthub task answer --mailbox type:a --question 2 -- --help <answer>'],
])('the command that answers the task %s passes its id literally', (id, command) => {
  expect(answerCommand({ mailbox: 'type:a', id }, 2)).toBe(command);
});

test.each([
  ['type:review', 'type:review'],
  ["it's; a & b", `"it's; a & b"`],
  ['@a,b', '"@a,b"'],
  ...['a"b', 'a”b', '$(a)', '%PATH%', 'a`b', 'a\nb', 'a b\\'].map((word) => [word, '<name>']),
])('on Windows, a suggested command has %j as %s', (word, expected) => {
  expect(quoted(word, 'win32')).toBe(expected);
});
