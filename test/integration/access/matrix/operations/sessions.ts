import { create, toBinary } from '@bufbuild/protobuf';
import { ClientFrameSchema } from '../../../../../src/wire/gen/agenthub/v1/session_pb.ts';
import type { Call } from '../call.ts';
import { grpc } from '../transports.ts';
import { Broker } from '../../../../../src/wire/gen/agenthub/v1/broker_pb.ts';
import { textContent } from '../../../../support/clients/event-text.ts';
import { ENDINGS } from '../life.ts';
import type { Aim, Operation, Options } from '../operation.ts';
import { rpc } from './rows.ts';

/** The fields of a client's frame that concern only the session itself. */
export const OWN_FRAMES = ['hello', 'detach', 'window', 'heartbeat', 'in_flight', 'goodbye', 'flush_acks'];

const hello = { readsJournals: true, replayVersion: 2, readsPayloadRefs: true };
const attach = (mailbox: string, more = {}) => ({
  attach: [{ attachment: 1, mailbox, window: 1000, ...more }],
});
const isReady = ({ text }: { text: string }): boolean => text.includes('"attached"');
const delivered = ({ task }: Aim): RegExp => new RegExp(`"(task_)?id":"${task.id}"`);
const resultDelivered = ({ task }: Aim): RegExp => new RegExp(`"result":{"task_id":"${task.id}"`);
const ofAnother = { on: ['running'], changes: 'task' } as const;

const WORK = frame('attach', 'work', ({ task }) => attach(task.mailbox, { agent: 'worker' }), {
  leases: true,
  on: ['answered'],
  shows: 'id payload header state output question answer step stepError stepResult',
  endsAt: delivered,
});

const LISTEN = frame('attach, listener', 'read', ({ task }) => attach(task.mailbox, { listener: true }), {
  follows: 'mailbox',
  on: ['succeeded'],
  shows: 'payload header',
  isReady,
  endsAt: delivered,
});

/** The frames of a session, and what it is delivered. */
export const SESSIONS: readonly Operation[] = [
  { ...WORK, call: async (aim) => withJournal(aim, await WORK.call(aim)) },
  {
    ...LISTEN,
    // A listener gets its copy together with a worker.
    call: async (aim) => (await aim.world.attach(aim.task.mailbox, ['other']), LISTEN.call(aim)),
  },
  frame(
    'attach, consuming listener',
    'work',
    ({ task }) => attach(task.mailbox, { listener: true, consume: true }),
    {
      leases: true,
      on: ['resumed'],
      shows: 'payload',
      endsAt: delivered,
    },
  ),
  frame('attach, results', 'beRequester', ({ task }) => attach(`reply:${task.requester}`), {
    follows: 'mailbox',
    replies: true,
    on: [...ENDINGS, 'cancelled'],
    shows: 'result permanent exception',
    isReady,
    endsAt: resultDelivered,
  }),
  frame(
    'attach, listener of results',
    'beRequester',
    ({ task }) => attach(`reply:${task.requester}`, { listener: true }),
    {
      isReady,
      follows: 'mailbox',
      replies: true,
      on: ['dead'],
      fails: true,
      endsAt: () => /"attached"/,
    },
  ),
  frame(
    'publish, and the results',
    'publish',
    ({ task, caller }) => ({
      ...attach(`reply:${caller.agent}`),
      publish: [{ batch: 1n, tasks: [{ to: task.mailbox, id: task.id, requester: caller.agent }] }],
    }),
    { follows: 'own', on: ENDINGS, shows: 'result permanent exception', endsAt: resultDelivered },
  ),
  frame(
    'cancel',
    'cancel',
    ({ task }) => ({ cancel: [{ call: 1n, mailbox: task.mailbox, taskId: task.id }] }),
    {
      changes: 'task',
      endsAt: () => /"cancel"/,
    },
  ),
  frame(
    'settle',
    'othersLease',
    ({ task: { lease } }) => ({ settle: [{ batch: 1n, settlements: [{ lease }] }] }),
    {
      ...ofAnother,
      endsAt: () => /"settle_ack"/,
    },
  ),
  frame(
    'write',
    'othersLease',
    ({ task: { lease } }) => ({
      write: [{ batch: 1n, writes: [{ lease, number: 3, chunks: [textContent('more')] }] }],
    }),
    { ...ofAnother, endsAt: () => /"write_ack"/ },
  ),
  // These two have no ack, and the heartbeat is handled after them.
  frame(
    'progress',
    'othersLease',
    ({ task: { lease } }) => ({ progress: [{ lease, percent: 99 }], heartbeat: {} }),
    {
      ...ofAnother,
      endsAt: () => /"heartbeat"/,
    },
  ),
  frame(
    'extend',
    'othersLease',
    ({ task: { lease } }) => ({ extend: [{ lease, runMs: 1 }], heartbeat: {} }),
    {
      ...ofAnother,
      endsAt: () => /"heartbeat"/,
    },
  ),
];

/** Adds what `ReadJournal` returns for the lease that the session gets. */
async function withJournal(aim: Aim, session: Call): Promise<Call> {
  if (aim.caller.may === 'tenant' || (await session.when()).status !== 'ok') return session;
  const [sessionId, lease] = ['session_id', 'lease'].map(
    (name) => new RegExp(`"${name}":"(.*?)"`).exec(session.text)![1]!,
  );
  const request = {
    mailbox: aim.task.mailbox,
    taskId: aim.task.id,
    lease: { sessionId, lease: Buffer.from(lease!, 'base64') },
  };
  session.documents.push(...(await grpc(aim, Broker.method.readJournal, request).when()).documents);
  return session;
}

function frame(
  variant: string,
  right: string,
  fields: (aim: Aim) => object,
  options: Options & { endsAt: (aim: Aim) => RegExp },
): Operation {
  const row = rpc(Broker.method.connect, right, (aim) => ({ hello, ...fields(aim) }), {
    variant,
    ...options,
  });
  return { ...row, call: async (aim) => saysGoodbye(await row.call(aim)) };
}

/** A session that only loses its connection would keep its attachments. */
function saysGoodbye(call: Call): Call {
  call.close = () => {
    if (call.hasEnded) return undefined;
    const ended = new Promise((resolve) => (call.end = () => resolve(undefined)));
    call.send(toBinary(ClientFrameSchema, create(ClientFrameSchema, { goodbye: true })));
    return ended;
  };
  return call;
}
