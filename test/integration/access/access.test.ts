import { afterAll, beforeAll, describe, expect, test } from '@jest/globals';
import { Registry } from '../../../src/wire/gen/agenthub/v1/registry_pb.ts';
import { ISSUER, keySet, Signer } from '../../support/access/signer.ts';
import { TestBroker } from '../../support/brokers/broker.ts';
import { Cells } from './matrix/cells.ts';
import { check } from './matrix/check.ts';
import type { Caller } from './matrix/configurations.ts';
import { bearer, WITH_POLICY } from './matrix/configurations.ts';
import type { Operation } from './matrix/operation.ts';
import { OPERATIONS, titled } from './matrix/operations.ts';
import { MCP_STDIO } from './matrix/operations/mcp.ts';
import { World } from './matrix/world.ts';

/** The first row of each operation that needs a credential. */
const GUARDED = [...Map.groupBy(OPERATIONS, ({ protocol, name }) => `${protocol} ${name}`).values()]
  .map((rows) => rows[0]!)
  .filter(({ right }) => right !== 'anyone');

/** The operations that count against a quota. Those of A2A do so in each binding. */
const COUNTED = `
  /agenthub.v1.Broker/Connect, /agenthub.v1.Broker/Publish, /agenthub.v1.Payloads/UploadPayload,
  /eventbus.EventBus/PublishTask, /eventbus.EventBus/SubscribeToTasks, /eventbus.EventBus/SubscribeToTaskResults,
  /eventbus.EventBus/SubscribeToTaskProgress, /agenthub.AgentHub/PublishMessage, /agenthub.AgentHub/PublishTaskUpdate,
  /agenthub.AgentHub/PublishTaskArtifact, /agenthub.AgentHub/SubscribeToMessages, /agenthub.AgentHub/SubscribeToTasks,
  /agenthub.AgentHub/SubscribeToAgentEvents, POST /v1/mailboxes/{mailbox}/tasks, ask_agent, repeat_task, SendMessage,
  SendStreamingMessage`
  .trim()
  .split(/,\s+/);

const NO_QUOTA =
  'namespaces: [{ name: spent, limits: { sessions: 0, agents: 0, tasksPerSecond: 0, queuedBytes: 0 } }]';

describe('the operations of the access matrix', () => {
  let signer: Signer;
  let world: World;

  beforeAll(async () => {
    signer = await Signer.make();
    const files = {
      auth: { ...WITH_POLICY.files['auth'], namespacesFile: NO_QUOTA },
      jwt: { jwks: keySet(signer) },
    };
    world = new World({ ...WITH_POLICY, files });
    await world.start({ jwt: { issuer: ISSUER, namespaceClaim: 'tenant' } });
  });
  afterAll(() => world[Symbol.asyncDispose]());

  /** The headers of a JWT whose group may do everything. */
  async function jwt(claims: Record<string, unknown>): Promise<Record<string, string>> {
    return bearer(await signer.sign('ann', { groups: ['tenants'], expires: 3600, ...claims }));
  }

  async function statusOf(operation: Operation, headers: Record<string, string>) {
    const caller = { ...callerNamed('stranger'), headers };
    const [observation] = await new Cells(world, operation).observe(caller);
    return observation!.call.status;
  }

  test.each(titled(GUARDED))(
    '%s refuses an expired JWT, a missing tenant, and a foreign namespace',
    async (_title, row) => {
      expect({
        expired: await statusOf(row, await jwt({ tenant: 'acme', expires: -3600 })),
        noTenant: await statusOf(row, await jwt({})),
        foreign: await statusOf(row, { ...callerNamed('requester').headers, 'agenthub-namespace': 'acme' }),
      }).toEqual({ expired: 401, noTenant: 403, foreign: 403 });
    },
  );

  test.each(titled(GUARDED))('%s needs a quota only if it adds a task or a session', async (_title, row) => {
    const headers = await jwt({ tenant: 'spent' });
    // A2A finds no agent without a card in the caller's namespace.
    const call: Operation['call'] = async (aim) => {
      if (row.protocol.startsWith('A2A'))
        await world.hub.call(Registry.method.putCard, { mailbox: aim.task.mailbox, card: {} }, headers);
      return row.call(aim);
    };
    expect((await statusOf({ ...row, call }, headers)) === 429).toBe(COUNTED.includes(row.name));
  });

  test.each(titled(MCP_STDIO))('each caller gets what the table says from %s', async (_title, row) => {
    const callers = ['unnamed', 'peer', 'requester', 'user', 'tenant'].map(callerNamed);
    expect(
      await check(
        world,
        row,
        callers.map((caller) => ({ ...caller, isVariant: true })),
      ),
    ).toEqual([]);
  });
});

test('with a private port, the public port serves no operational route except the health checks', async () => {
  const split = new TestBroker({ http: { privatePort: 0 } });
  await split.start();
  try {
    const { httpPort, privateHttpPort } = split.embedded;
    const status = async (port: number | undefined, path: string): Promise<number> =>
      (await fetch(`http://127.0.0.1:${port}${path}`)).status;
    for (const path of ['/healthz', '/readyz']) {
      expect(await status(httpPort, path)).toBe(200);
      expect(await status(privateHttpPort, path)).toBe(200);
    }
    for (const path of ['/metrics', '/capacity', '/drain', '/placement']) {
      expect(await status(httpPort, path)).toBe(404);
      expect(await status(privateHttpPort, path)).toBe(200);
    }
  } finally {
    await split.remove();
  }
});

function callerNamed(name: string): Caller {
  return WITH_POLICY.callers.find((caller) => caller.name === name)!;
}
