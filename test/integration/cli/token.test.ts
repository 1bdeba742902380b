import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, expect, test } from '@jest/globals';
import { Command } from 'commander';
import { Cli } from '../../../src/cli/cli.ts';
import { systemClock } from '../../../src/std/system.ts';
import { Broker } from '../../../src/wire/gen/agenthub/v1/broker_pb.ts';
import { brokers } from '../../support/brokers/broker.ts';
import { replacedFile } from '../../support/replaced-file.ts';
import { TestTerminal } from '../../support/brokers/terminal.ts';

const dir = mkdtempSync(join(tmpdir(), 'agenthub-token-'));
afterAll(() => rmSync(dir, { recursive: true }));

const { start } = brokers();

test('a command without a session reads its token file again when the broker refuses the token', async () => {
  const { grpcPort } = (await start({ auth: { tokens: ['the-token-after-the-rotation'] } })).embedded;
  const terminal = new TestTerminal({
    AGENTHUB_BROKER_ADDR: `127.0.0.1:${grpcPort}`,
    AGENTHUB_CLIENT_TOKEN_FILE: replacedFile(dir, 'token', 'the-token-before-the-rotation'),
  });
  using caller = new Cli(terminal, systemClock, '0.0.0').caller(new Command());
  const listTasks = () => caller.call(Broker.method.listTasks, { mailbox: 'jobs' });
  await expect(listTasks()).rejects.toMatchObject({ code: 'unauthenticated' });
  replacedFile(dir, 'token', 'the-token-after-the-rotation');
  expect(await Promise.all([listTasks(), listTasks()])).toMatchObject([{ tasks: [] }, { tasks: [] }]);
});
