import type { Api } from '../../api/api.ts';
import type { Service } from '../../transport/grpc/server.ts';
import type { Implementation } from '../../transport/grpc/service.ts';
import { unary } from '../../transport/grpc/service.ts';
import { Registry } from '../../wire/gen/agenthub/v1/registry_pb.ts';
import { serviceDefinition } from '../../wire/native/service.ts';

/** The service `agenthub.v1.Registry`. */
export function registryService(api: Api): Service {
  const implementation: Implementation<typeof Registry> = {
    putCard: unary(api, ({ registry }, request) => registry.put(request)),
    getCard: unary(api, ({ registry }, request) => registry.get(request)),
    listCards: unary(api, ({ registry }, request) => registry.list(request)),
    deleteCard: unary(api, ({ registry }, request) => registry.delete(request)),
  };
  return { definition: serviceDefinition(Registry), implementation };
}
