import type { Api } from '../../api/api.ts';
import { statusOf } from '../../obs/internal-errors.ts';
import type { Service } from '../../transport/grpc/server.ts';
import type { Implementation } from '../../transport/grpc/service.ts';
import { streaming, unary } from '../../transport/grpc/service.ts';
import { requestsOf } from '../../transport/grpc/streams.ts';
import { Admin } from '../../wire/gen/agenthub/v1/admin_pb.ts';
import { serviceDefinition } from '../../wire/native/service.ts';

/** The service `agenthub.v1.Admin`. */
export function adminService(api: Api): Service {
  const implementation: Implementation<typeof Admin> = {
    listMailboxes: unary(api, ({ admin }, request) => admin.listMailboxes(request)),
    listAgents: unary(api, ({ admin }, request) => admin.listAgents(request)),
    replayDeadLetters: unary(api, ({ admin }, request) => admin.replayDeadLetters(request)),
    replayFromStep: unary(api, ({ admin }, request) => admin.replayFromStep(request)),
    cancelTasks: unary(api, ({ admin }, request) => admin.cancelTasks(request)),
    purgeMailbox: unary(api, ({ admin }, request) => admin.purgeMailbox(request)),
    eraseTasks: unary(api, ({ admin }, request) => admin.eraseTasks(request)),
    getErasure: unary(api, ({ admin }, request) => admin.getErasure(request)),
    listErasures: unary(api, ({ admin }, request) => admin.listErasures(request)),
    pauseMailbox: unary(api, ({ admin }, request) => admin.pauseMailbox(request)),
    resumeMailbox: unary(api, ({ admin }, request) => admin.resumeMailbox(request)),
    setThrottle: unary(api, ({ admin }, request) => admin.setThrottle(request)),
    removeThrottle: unary(api, ({ admin }, request) => admin.removeThrottle(request)),
    listThrottles: unary(api, ({ admin }, request) => admin.listThrottles(request)),
    importTasks: unary(api, ({ admin }, request) => admin.importTasks(request)),
    exportBackup: unary(api, ({ admin }, request) => admin.exportBackup(request)),
    restoreBackup: unary(api, ({ admin }, request) => admin.restoreBackup(request)),
    exportPayload: unary(api, ({ admin }, request) => admin.exportPayload(request)),
    importPayload: streaming(api, ({ admin }, call) => {
      admin.importPayload(requestsOf(call)).then(
        (response) => {
          call.write(response);
          call.end();
        },
        (error: unknown) => call.fail(statusOf(error)),
      );
    }),
    listShards: unary(api, ({ admin }, request) => admin.listShards(request)),
    moveShard: unary(api, ({ admin }, request) => admin.moveShard(request)),
    unpinShard: unary(api, ({ admin }, request) => admin.unpinShard(request)),
    getPlacement: unary(api, ({ admin }, request) => admin.getPlacement(request)),
    setPlacement: unary(api, ({ admin }, request) => admin.setPlacement(request)),
    drain: unary(api, ({ admin }, request) => admin.drain(request)),
    stats: unary(api, ({ admin }, request) => admin.stats(request)),
  };
  return { definition: serviceDefinition(Admin), implementation };
}
