import type { handleServerStreamingCall } from '@grpc/grpc-js';
import { HealthImplementation } from 'grpc-health-check';
import type { Broker, Phase } from '../../broker/broker.ts';
import type { Service } from '../../transport/grpc/server.ts';

/**
 * The service `grpc.health.v1.Health` (https://grpc.io/docs/guides/health-checking/). The server as a whole (the empty
 * name) and each of these services are SERVING while the broker accepts tasks.
 */
export function grpcHealth(broker: Broker, services: readonly string[]): Service[] {
  const names = ['', ...services];
  const health = new HealthImplementation();
  const tell = (phase: Phase): void => {
    for (const name of names) health.setStatus(name, phase === 'ready' ? 'SERVING' : 'NOT_SERVING');
  };
  tell(broker.phase);
  broker.watch(tell);
  const added: Service[] = [];
  health.addToServer({
    addService: (definition, implementation) => {
      const known = implementation['watch'] as Watch;
      const watch: Watch = (call) => {
        // The package would remember every name that somebody makes up.
        if (names.includes(call.request.service)) known(call);
        else call.write({ status: 'SERVICE_UNKNOWN' });
      };
      added.push({ definition, implementation: { ...implementation, watch } });
    },
  });
  return added;
}

type Watch = handleServerStreamingCall<{ readonly service: string }, { readonly status: string }>;
