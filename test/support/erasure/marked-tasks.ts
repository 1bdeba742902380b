import type { Hub, TaskInput } from '../../../src/client/index.ts';
import { OUTAGE_RETRY, PermanentError, upload } from '../../../src/client/index.ts';
import { Broker } from '../../../src/wire/gen/agenthub/v1/broker_pb.ts';
import { until } from '../inbox.ts';

/** The tasks of one person. Every field but their mailbox, type, requester and id has the marker. */
export interface Person {
  /** The prefix of the ids. */
  readonly name: string;
  readonly marker: string;
}

const UPLOAD_BYTES = 600_000;
const BACKLOG = 12;

/** A text of that size in which every part of 100 bytes has the marker. */
const filled = (marker: string, bytes: number) => Buffer.alloc(bytes, `${marker} `).toString();
const aborted = (signal: AbortSignal) =>
  new Promise((resolve) => signal.addEventListener('abort', resolve, { once: true }));

/** The token of everybody but the persons. */
export const ADMIN_TOKEN = 'the-token-of-the-administrator';

/** The token, the principal and the group with which a person answers, and the user for whom. */
export const senderOf = ({ marker }: Pick<Person, 'marker'>) => `sender-${marker}`;

/** The fields of all tasks of a person. */
export function markedFields({ marker }: Person) {
  return {
    payload: marker,
    contentType: `text/plain; note=${marker}`,
    contextId: `conversation-${marker}`,
    headers: { user: `user-${marker}`, [`x-${marker}`]: marker },
    fairnessKey: marker,
    affinityKey: marker,
  };
}

/** Starts the workers for {@link publishMarked}. Each takes the marker from its task. */
export async function workOnMarked(hub: Hub): Promise<void> {
  const options = { concurrency: 16 };
  const markerOf = (task) => task.text().split(' ')[0];
  const handlers = {
    echo: (task) => task.text(),
    'large-result': (task) => upload(Buffer.from(filled(markerOf(task), UPLOAD_BYTES))),
    fails: (task, { attempt, step }) => {
      if (attempt === 1) throw new Error(`first ${markerOf(task)}`);
      return step('refuse', () => Promise.reject(new PermanentError(`last ${markerOf(task)}`)));
    },
    // The journal is long enough to be sealed, both in the task that ends and in the one that waits.
    steps: async (task, { step, emit, ask }) => {
      const marker = markerOf(task);
      for (let number = 0; number < 8; number++)
        await step(`step-${marker}`, async () => (await emit(marker), filled(marker, 200_000)));
      return task.id.endsWith('asks') ? ask(`question ${marker}`, { answer: {} }) : marker;
    },
    // One input is taken, one stays early, and two waits stay open.
    waits: async (task, { step, emit, cleanup, ask, receive }) => {
      const marker = task.text();
      const answerers = [`group:${senderOf({ marker })}`];
      await cleanup({ to: 'type:nobody', payload: marker });
      await step(marker, () => filled(marker, 300_000), { key: marker });
      await emit({ marker });
      await receive(`first-${marker}`, { answerers });
      await Promise.all([
        ask(marker, { answerers, answer: { description: marker } }),
        receive(marker, { answerers }),
      ]);
    },
    // Leaves a replay warning, and a replay plan that needs a confirmation.
    compensates: async (task, { step, attempt }) => {
      const marker = task.text();
      const fail = () => Promise.reject(Object.assign(new Error(marker), { name: marker, code: marker }));
      try {
        await step(marker, fail, { retry: attempt > 1 && { maxAttempts: 1 } });
      } finally {
        await step(`undo-${attempt}`, () => marker);
      }
    },
    outage: (task, { step }) => {
      const overloaded = Object.assign(new Error(task.text()), {
        status: 529,
        headers: { 'retry-after': '3000' },
      });
      return step('model', () => Promise.reject(overloaded), { retry: OUTAGE_RETRY });
    },
    sleeps: async (task, { sleep, emit }) => (await emit(task.text()), sleep(86_400_000)),
    saves: (task, { inputs, suspend }) => suspend(`${inputs.length} ${task.text()}`, task.text()),
    runs: async (task, { emit, progress, signal }) => {
      progress(50, task.text(), task.text());
      await emit(task.text());
      await aborted(signal);
      return task.text();
    },
    // Sub-tasks have no header, and the detached ones have another conversation.
    tree: async (task, { request, publish }) => {
      const payload = task.text();
      await request({ to: 'type:branch', payload }, { key: payload });
      await request({ to: 'type:fails', payload, maxAttempts: 1 }).catch(() => {});
      await publish({ to: 'type:branch', payload, contextId: `other-${payload}` }, { detached: true });
      return task.id.endsWith('waits') ? request({ to: 'type:runs', payload }) : payload;
    },
    branch: async (task, { request, publish }) => {
      await publish({ to: 'type:backlog', payload: task.text() }, { detached: true });
      return (await request({ to: 'type:echo', payload: task.text() })).text();
    },
  };
  for (const [name, handler] of Object.entries(handlers)) await hub.work(`type:${name}`, handler, options);
  // The step is renamed after the first run, so the task is held after its answer.
  const paid = new Set<string>();
  await hub.work(
    'type:held',
    async (task, { step, ask }) => {
      await step(`${task.text()}-${paid.has(task.id)}`, () => void paid.add(task.id));
      await ask('Ship?', { answer: {} });
    },
    options,
  );
  await hub.workBatch('type:headers', (deliveries, worker) => {
    for (const delivery of deliveries) {
      const { payload, contentType, headers } = worker.taskOf(delivery);
      worker.complete(delivery, { payload, contentType, headers });
    }
  });
}

/** The mailbox of each of a person's top-level tasks, by its id. */
export type Published = ReadonlyMap<string, string>;

/** Gives a person a task of every kind, in every state, and resolves when they all rest. */
export async function publishMarked(
  hub: Hub,
  person: Person,
  { httpUrl, callback, sender }: { httpUrl: string; callback: string; sender: Hub },
): Promise<Published> {
  const { name, marker } = person;
  const published = new Map<string, string>();
  const add = async (kind: string, to: string, state: string, fields: Partial<TaskInput> = {}) => {
    const id = `${name}-${kind}`;
    // Nobody reads the results of this requester, so they wait in its mailbox.
    await hub.publish({ ...markedFields(person), requester: 'absent', to, id, ...fields });
    published.set(id, to);
    await until(async () => (await hub.getTask({ mailbox: to, id }))?.state === state);
  };
  await Promise.all([
    add('plain', 'type:echo', 'succeeded'),
    add('headers', 'type:headers', 'succeeded'),
    add('long', 'type:echo', 'succeeded', { payload: filled(marker, 30_000) }),
    add('kept', 'type:echo', 'succeeded', { keepResult: true, serialKey: marker }),
    add('retained', 'type:echo', 'succeeded', { retain: true, payload: filled(marker, 700_000) }),
    add('large-result', 'type:large-result', 'succeeded', { retain: true }),
    add('dead', 'type:fails', 'dead', { backoffMs: 1 }),
    add('expired', 'type:nobody', 'dead', { ttlMs: 1 }),
    add('steps', 'type:steps', 'succeeded'),
    add('asks', 'type:steps', 'suspended'),
    add('waits', 'type:waits', 'suspended'),
    add('compensates', 'type:compensates', 'dead', { maxAttempts: 2, backoffMs: 1 }),
    add('outage', 'type:outage', 'delayed'),
    add('sleeps', 'type:sleeps', 'delayed'),
    add('saves', 'type:saves', 'suspended'),
    add('held', 'type:held', 'suspended'),
    add('runs', 'type:runs', 'running', { serialKey: marker }).then(() =>
      add('blocked', 'type:runs', 'queued', { serialKey: marker }),
    ),
    add('tree', 'type:tree', 'succeeded'),
    add('tree-waits', 'type:tree', 'running'),
    add('delayed', 'type:echo', 'delayed', { delay: 86_400_000 }),
    add('schedule', 'type:echo', 'delayed', { repeat: { cron: '0 0 1 1 *' } }),
    add('upload', 'type:backlog', 'queued', { payload: upload(Buffer.from(filled(marker, UPLOAD_BYTES))) }),
    ...Array.from({ length: BACKLOG }, (_, number) =>
      add(`backlog-${number}`, 'type:backlog', 'queued', { payload: filled(marker, 100_000) }),
    ),
  ]);
  await hub.answer({ mailbox: 'type:saves', id: `${name}-saves` }, `answer ${marker}`);
  const held = { mailbox: 'type:held', id: `${name}-held` };
  await hub.answer(held, 'yes');
  await until(async () => (await hub.getTask(held))?.hold !== undefined);
  const waits = { mailbox: 'type:waits', id: `${name}-waits` };
  const content = {
    value: { case: 'data', value: Buffer.from(marker) },
    contentType: markedFields(person).contentType,
  } as const;
  await sender.call(Broker.method.sendInput, {
    mailbox: waits.mailbox,
    taskId: waits.id,
    inputId: 'bytes',
    name: 'bytes',
    content,
  });
  for (const input of [`early-${marker}`, `first-${marker}`])
    await sender.answer(waits, marker, { id: input, name: input, onBehalfOf: senderOf(person) });
  await until(async () => (await hub.getTask(waits))?.question?.content.text() === marker);
  await publishWithCallback(httpUrl, callback, person);
  published.set(`${name}-webhook`, 'type:nobody');
  const root = { mailbox: 'type:tree', id: `${name}-tree-waits` };
  await until(async () => JSON.stringify(await hub.taskTree(root)).includes('type:runs'));
  return published;
}

async function publishWithCallback(httpUrl: string, callback: string, { name, marker }: Person) {
  const query = new URLSearchParams({
    callback: `${callback}/${marker}`,
    context: `conversation-${marker}`,
    header: `user=user-${marker}`,
  });
  const response = await fetch(`${httpUrl}/v1/mailboxes/type:nobody/tasks?${query.toString()}`, {
    method: 'POST',
    headers: { 'idempotency-key': `${name}-webhook`, authorization: `Bearer ${ADMIN_TOKEN}` },
    body: marker,
  });
  if (!response.ok) throw new Error(await response.text());
}
