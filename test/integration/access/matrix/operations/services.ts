import { Admin } from '../../../../../src/wire/gen/agenthub/v1/admin_pb.ts';
import { Payloads } from '../../../../../src/wire/gen/agenthub/v1/payload_pb.ts';
import { Registry } from '../../../../../src/wire/gen/agenthub/v1/registry_pb.ts';
import { Health } from '../../../../../src/wire/gen/health/v1/health_pb.ts';
import { part } from '../../../../support/proto.ts';
import { mark } from '../markers.ts';
import type { Aim, Operation } from '../operation.ts';
import { grpc, grpcBytes } from '../transports.ts';
import { rpc } from './rows.ts';

const { method: admin } = Admin;
const { method: registry } = Registry;

const mailbox = ({ task }: Aim) => ({ mailbox: task.mailbox });
const ofDeadLetter = { on: ['dead'], changes: 'mailbox' } as const;

/** The services `Admin`, `Registry` and `Payloads`, and the standard ones. */
export const SERVICES: readonly Operation[] = [
  rpc(admin.listMailboxes, 'administer'),
  rpc(admin.listAgents, 'listAgents'),
  rpc(admin.replayDeadLetters, 'repair', (aim) => ({ ...mailbox(aim), confirm: true }), ofDeadLetter),
  rpc(
    admin.replayFromStep,
    'repair',
    ({ task }) => ({ mailbox: task.mailbox, step: 'paid', taskIds: [task.id] }),
    { on: ['dead'] },
  ),
  rpc(admin.purgeMailbox, 'repair', mailbox, { changes: 'mailbox' }),
  rpc(admin.purgeMailbox, 'repair', ({ task }) => ({ mailbox: `dead:${task.mailbox}` }), {
    variant: 'dead letters',
    ...ofDeadLetter,
  }),
  rpc(admin.cancelTasks, 'repair', (aim) => ({ ...mailbox(aim), fairnessKey: 'unused' })),
  rpc(admin.eraseTasks, 'administer', ({ task }) => ({
    selector: { case: 'task', value: task },
    dryRun: true,
  })),
  rpc(admin.getErasure, 'administer', () => ({ id: 'unknown' }), { fails: true }),
  rpc(admin.listErasures, 'administer'),
  rpc(admin.pauseMailbox, 'manage', mailbox, { changes: 'controls' }),
  rpc(admin.resumeMailbox, 'manage', mailbox),
  rpc(admin.setThrottle, 'manage', ({ task }) => ({ mailboxes: task.mailbox, limits: ['5'] }), {
    changes: 'controls',
  }),
  rpc(admin.setThrottle, 'administer', () => ({ mailboxes: 'type:job-x*', limits: ['5'] }), {
    variant: 'a glob',
  }),
  rpc(admin.removeThrottle, 'manage', ({ task }) => ({ mailboxes: task.mailbox })),
  rpc(admin.listThrottles, 'administer'),
  rpc(admin.stats, 'administer'),
  ...[admin.importTasks, admin.exportBackup, admin.restoreBackup, admin.listShards, admin.getPlacement].map(
    (method) => rpc(method, 'platform'),
  ),
  ...[admin.exportPayload, admin.importPayload].map((method) =>
    rpc(method, 'platform', () => ({}), { fails: true }),
  ),
  ...[admin.moveShard, admin.unpinShard].map((method) =>
    rpc(method, 'platform', () => ({ shard: 9999 }), { fails: true }),
  ),
  rpc(admin.setPlacement, 'platform', () => ({ version: 9999n }), { fails: true }),
  rpc(admin.drain, 'platform', () => ({ status: true })),

  rpc(registry.putCard, 'work', (aim) => ({ ...mailbox(aim), card: {} }), { hasCard: true, changes: 'card' }),
  rpc(registry.getCard, 'mailbox', mailbox, { shows: 'card' }),
  rpc(registry.listCards, 'credential', ({ task }) => ({ prefix: task.mailbox }), { shows: 'card' }),
  rpc(registry.deleteCard, 'workOrManage', mailbox, { hasCard: true, changes: 'card' }),

  rpc(Payloads.method.uploadPayload, 'publish', (aim) => ({ ...mailbox(aim), chunk: Buffer.of(1) })),
  rpc(
    Payloads.method.uploadPayload,
    'work',
    (aim) => ({ ...mailbox(aim), chunk: Buffer.of(1), isResult: true }),
    {
      variant: 'a result',
    },
  ),
  {
    ...rpc(Payloads.method.downloadPayload, 'mailbox', undefined, { shows: 'upload' }),
    call: async (aim) =>
      grpc(aim, Payloads.method.downloadPayload, {
        ref: await aim.world.upload(mailbox(aim), mark('upload')),
      }),
  },

  ...Health.methods.map((method) => rpc(method, 'anyone', undefined, { endsAt: () => /{/ })),
  ...['v1', 'v1alpha'].map((version): Operation => {
    const path = `/grpc.reflection.${version}.ServerReflection/ServerReflectionInfo`;
    const listServices = part(7, '*');
    const call = (aim: Aim) =>
      grpcBytes(aim, { path, request: listServices }, (one, bytes) => one.add(String(bytes)));
    return { protocol: 'gRPC', name: path, right: 'anyone', call };
  }),
];
