import type { handleServerStreamingCall } from '@grpc/grpc-js';
import { HealthImplementation } from 'grpc-health-check';
import type { Api } from '../../api/api.ts';
import type { Service } from '../../transport/grpc/server.ts';

/**
 * The service `grpc.health.v1.Health` (https://grpc.io/docs/guides/health-checking/). The server as a whole (the empty
 * name) and each of these services are SERVING while the broker accepts tasks.
 */
export function grpcHealth(api: Pick<Api, 'watchReadiness'>, services: readonly string[]): Service[] {
  const names = ['', ...services];
  const health = new HealthImplementation();
  api.watchReadiness((isReady) => {
    for (const name of names) health.setStatus(name, isReady ? 'SERVING' : 'NOT_SERVING');
  });
  const added: Service[] = [];
  health.addToServer({
    addService: (definition, implementation) => {
      const known = implementation['watch'] as Watch;
      const watch: Watch = (call) => {
        // grpc-health-check would keep an entry for every unknown service name.
        if (names.includes(call.request.service)) known(call);
        else call.write({ status: 'SERVICE_UNKNOWN' });
      };
      added.push({ definition, implementation: { ...implementation, watch } });
    },
  });
  return added;
}

type Watch = handleServerStreamingCall<{ readonly service: string }, { readonly status: string }>;
