import { randomBytes } from 'node:crypto';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { fromBinary, toBinary } from '@bufbuild/protobuf';
import { expect } from '@jest/globals';
import type { Erasure, ErasureSelector, Hub } from '../../../src/client/index.ts';
import { connect } from '../../../src/client/index.ts';
import { Admin, BackupItemSchema } from '../../../src/wire/gen/agenthub/v1/admin_pb.ts';
import { TaskSchema } from '../../../src/wire/gen/agenthub/v1/task_pb.ts';
import { backUpToPipe, itemsOf } from '../clients/backup.ts';
import { WebhookReceiver, webhookSecret } from '../clients/webhook-receiver.ts';
import { filesWith } from '../files.ts';
import { until } from '../inbox.ts';
import { steadyLoad } from '../load/steady-load.ts';
import { eventually } from '../nats/fixtures.ts';
import { unmarkedFields } from './marked-fields.ts';
import type { Person, Published } from './marked-tasks.ts';
import { ADMIN_TOKEN, markedFields, publishMarked, senderOf, workOnMarked } from './marked-tasks.ts';
import { messagesWith, turnOver } from './nats-search.ts';
import { Site } from './site.ts';

/** In the markers of all that is erased. */
const ERASED = `erased${randomBytes(6).toString('hex')}`;
const KEPT: Person = { name: 'kept', marker: `kept${randomBytes(6).toString('hex')}` };

const PARTS = ['', '/payload', '/result', '/steps', '/tree', '/events'];

/** The erasures that remove all tasks of a person. */
const SELECTORS = {
  header: (person: Person): ErasureSelector[] => [
    { header: { name: 'user', value: markedFields(person).headers.user } },
  ],
  conversation: (person: Person): ErasureSelector[] => [{ contextId: markedFields(person).contextId }],
  task: (_person: Person, published: Published): ErasureSelector[] =>
    [...published].map(([id, mailbox]) => ({ task: { mailbox, id } })),
};

/** What {@link proveErasure} does. */
export interface ProofOptions {
  readonly brokers: 1 | 3;
  /** One person is erased in each of these ways. */
  readonly selectors: readonly (keyof typeof SELECTORS)[];
}

/**
 * Gives several people tasks of every kind, lets them be offloaded and, in a cluster, migrated, and erases all but one person under load,
 * with `kill -9` in both stages. Then no API, file, log line or NATS message has the marker, and the other person has lost nothing.
 */
export async function proveErasure({ brokers, selectors }: ProofOptions): Promise<void> {
  await using cleanup = new AsyncDisposableStack();
  const receiver = cleanup.adopt(await new WebhookReceiver().start(), (one) => one.close());
  const people = selectors.map((name) => ({ name, marker: `${ERASED}${name}` }));
  const secrets = cleanup.adopt(mkdtempSync(join(tmpdir(), 'agenthub-tokens-')), (dir) =>
    rmSync(dir, { recursive: true }),
  );
  const senders = [KEPT, ...people].map(senderOf);
  writeFileSync(join(secrets, 'tokens'), senders.map((one) => `${one} ${one} ${one}\n`).join(''));
  const site = cleanup.use(
    new Site({
      AGENTHUB_AUTH_TOKENS_FILE: join(secrets, 'tokens'),
      AGENTHUB_AUTH_ADMIN_TOKENS: ADMIN_TOKEN,
      AGENTHUB_DATA_CACHE_BYTES: '1MiB',
      AGENTHUB_DATA_SEGMENT_BYTES: '8MiB',
      AGENTHUB_RETENTION_PAYLOAD_GRACE_MS: '3s',
      AGENTHUB_WEBHOOKS_ALLOW: receiver.origin,
      AGENTHUB_WEBHOOKS_SECRETS: webhookSecret(),
    }),
  );
  await site.start(brokers);
  const hubOf = async (agent: string, token = ADMIN_TOKEN) =>
    cleanup.adopt(await connect({ address: site.address, agent, token, logger: false }), (one) =>
      one.close({ graceMs: 0 }),
    );
  const [hub, crew] = [await hubOf('operator'), await hubOf('crew')];
  await workOnMarked(crew);
  const publish = async (person: Person) =>
    publishMarked(hub, person, {
      httpUrl: site.httpUrl,
      callback: receiver.origin,
      sender: await hubOf('sender', senderOf(person)),
    });
  const kept = await publish(KEPT);
  const erased = [];
  for (const person of people) {
    const published = await publish(person);
    erased.push({ published, selectors: SELECTORS[person.name](person, published) });
  }
  if (brokers > 1) await migrate(hub);
  const before = await backup(site);
  expect(unmarkedFields(await itemsOf(before), ERASED)).toEqual([]);
  const keptBefore = await markedItems(before, KEPT.marker);
  const readErased = () => readAll(hub, site, new Map(erased.flatMap(({ published }) => [...published])));
  const copiesOfMarker = async () => [
    ...filesWith(ERASED, site.dir),
    ...(await messagesWith(ERASED, site.nats)),
  ];
  expect(await readErased()).toContain(ERASED);
  expect(await copiesOfMarker()).not.toEqual([]);
  const dryRun = await hub.erase(erased[0]!.selectors[0]!, { dryRun: true });
  const load = await steadyLoad(await hubOf('load'), crew);

  const erasures: Erasure[] = [];
  for (const selector of erased.flatMap((person) => person.selectors))
    erasures.push(await hub.erase(selector, { until: 'started' }));
  await until(async () => (await hub.getErasure(erasures[0]!.id))!.tasks > 0);
  await crashRunner(hub, site);
  if (brokers > 1) await site.crash('indexer');
  for (const { id } of erasures) await eventually(() => hub.waitForErasure(id, { until: 'deleted' }));
  const readWhenDeleted = await readErased();
  await crashRunner(hub, site);
  const ended = await Promise.all(erasures.map(({ id }) => eventually(() => hub.waitForErasure(id))));

  expect(excerpts(readWhenDeleted)).toEqual([]);
  expect(await copiesOfMarker()).toEqual([]);
  expect(excerpts(withoutAuditedSenders(site.output))).toEqual([]);
  const caveats = brokers > 1 ? [expect.stringContaining('the files of the NATS servers')] : [];
  expect(ended.map(({ warnings }) => warnings)).toEqual(ended.map(() => caveats));
  expect(ended[0]!.tasks).toBe(dryRun.tasks);
  expect(await load.stop()).toBeGreaterThan(0);
  if (brokers > 1) await site.rebuildIndex();
  expect(excerpts(await readErased())).toEqual([]);
  const backedUp = await backup(site);
  expect(excerpts(backedUp.toString('latin1'))).toEqual([]);
  expect(await webhookTargets(backedUp)).toEqual(['kept-webhook']);
  expect(await markedItems(backedUp, KEPT.marker)).toEqual(keptBefore);
  await finishKept(hub, crew, kept);
  if (brokers === 1) return;
  // NATS keeps a deleted blob while other blobs fill half of its block file, which is why the erasures have warned.
  await hub.erase(SELECTORS.header(KEPT)[0]!);
  await turnOver(hub, crew, site.nats);
  await until(() => filesWith(ERASED, site.natsDir).length === 0);
}

/** Spreads the capabilities with waiting tasks over several shards. */
async function migrate(hub: Hub): Promise<void> {
  const rules = ['backlog', 'steps', 'saves', 'fails'].map((value) => ({
    pool: 'default',
    match: { case: 'taskTypes' as const, value },
    spread: 3,
  }));
  await hub.call(Admin.method.setPlacement, { rules });
  await until(async () => {
    // A list is refused if the migration takes long.
    const tasks = await eventually(() => Array.fromAsync(hub.listTasks({ mailbox: 'type:backlog' })));
    return new Set(tasks.map(({ shard }) => shard)).size > 1;
  });
}

/** Kills the broker that runs the erasures. */
async function crashRunner(hub: Hub, site: Site): Promise<void> {
  const { shards } = await eventually(() => hub.call(Admin.method.listShards, {}));
  await site.crash(Number(/^b(\d)/.exec(shards[0]!.owner)?.[1] ?? 0));
}

/** All that a search, a list and the reads of these tasks return, as text. */
async function readAll(hub: Hub, site: Site, published: Published): Promise<string> {
  const read = async (path: string) => {
    const headers = { authorization: `Bearer ${ADMIN_TOKEN}` };
    const reader = (await fetch(site.httpUrl + path, { headers })).body!.getReader();
    // The events of an unfinished task don't end.
    const { value = '' } = await reader.read().finally(() => reader.cancel());
    return Buffer.from(value).toString('latin1');
  };
  const paths = [...published].flatMap(([id, mailbox]) =>
    PARTS.map((part) => `/v1/mailboxes/${mailbox}/tasks/${id}${part}`),
  );
  const texts = await Promise.all([
    eventually(() => Array.fromAsync(hub.search({ text: ERASED }), ({ task }) => task.text())),
    ...['/v1/tasks', '/v1/unfinished-tasks', ...paths].map(read),
  ]);
  return texts.join('\n');
}

async function backup(site: Site): Promise<Buffer> {
  const { code, stderr, bytes } = await backUpToPipe(['--broker', site.address, '--token', ADMIN_TOKEN]);
  expect({ code, stderr }).toEqual({ code: 0, stderr: expect.not.stringContaining('error') });
  return bytes;
}

/** The kind and the number of markers of each item of a backup that has the marker. */
async function markedItems(backedUp: Buffer, marker: string): Promise<string[]> {
  const described = (await itemsOf(backedUp)).map((item) => {
    const count = Buffer.from(toBinary(BackupItemSchema, item)).toString('latin1').split(marker).length - 1;
    return count === 0 ? [] : [`${item.item.case} ${count}`];
  });
  return described.flat().sort();
}

/** Webhooks are encrypted, so no search finds their markers. */
async function webhookTargets(backedUp: Buffer): Promise<string[]> {
  const tasks = (await itemsOf(backedUp)).flatMap(({ item }) =>
    item.case === 'task' && item.value.content.case === 'task'
      ? [fromBinary(TaskSchema, item.value.content.value)]
      : [],
  );
  return tasks.filter(({ type }) => type.startsWith('webhook:')).map(({ headers }) => headers['task']!);
}

/** Reads the kept person's ended tasks, and runs those that wait. */
async function finishKept(hub: Hub, crew: Hub, kept: Published): Promise<void> {
  const { marker } = KEPT;
  const found = await eventually(() =>
    Array.fromAsync(hub.search({ headers: { user: `user-${marker}` }, states: ['succeeded'] })),
  );
  const succeeded = ['headers', 'kept', 'large-result', 'long', 'plain', 'retained', 'steps', 'tree'];
  expect(found.map(({ task }) => task.id).sort()).toEqual(succeeded.map((kind) => `kept-${kind}`));
  const asks = { mailbox: 'type:steps', id: 'kept-asks' };
  await hub.answer(asks, 'yes');
  expect((await Array.fromAsync(hub.events(asks))).at(-1).result.text()).toBe('yes');
  const waiting = new Set(kept.keys().filter((id) => kept.get(id) === 'type:backlog'));
  const delivered: string[] = [];
  await crew.work('type:backlog', async (task) => {
    const text = Buffer.concat(await Array.fromAsync(task.open())).toString();
    delivered.push(text.split(' ')[0]!);
    waiting.delete(task.id);
  });
  await until(() => waiting.size === 0);
  expect(new Set(delivered)).toEqual(new Set([marker]));
}

/** The audit log must keep who has answered, and for whom. */
function withoutAuditedSenders(output: string): string {
  return output.replace(/^.*\baudit\b.*$/gm, (line) => line.replaceAll(senderOf({ marker: ERASED }), ''));
}

/** The surroundings of the first markers in a text. */
function excerpts(text: string): string[] {
  return [...text.matchAll(new RegExp(ERASED, 'g')).take(3)].map(({ index }) =>
    text.slice(Math.max(0, index - 150), index + 50),
  );
}
