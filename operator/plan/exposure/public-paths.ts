import type { BrokerClusterSpec } from '../../api/spec.ts';
import { exposesAdministration } from './administration.ts';

/** A path match, as in an HTTPRoute. */
export interface PathMatch {
  readonly type: 'Exact' | 'PathPrefix';
  readonly value: string;
}

/**
 * The exposed HTTP paths. They protect nothing, because a proxy may normalize a path differently from the broker. The
 * port behind the routes does: it has no operational routes, and serves administration only if the spec exposes it.
 */
export function publicHttpPaths(spec: BrokerClusterSpec): readonly PathMatch[] {
  const isWhole = exposesAdministration(spec);
  const hasSso = spec.auth.jwt?.sso !== undefined;
  return [
    ...(isWhole ? WHOLE_API : TASK_API),
    ...PROTOCOLS_AND_PAGES,
    ...(isWhole || hasSso ? [SIGN_IN_SETTINGS] : []),
    ...(hasSso ? RESOURCE_METADATA : []),
  ];
}

const WHOLE_API: readonly PathMatch[] = [{ type: 'PathPrefix', value: '/v1' }];

const TASK_API: readonly PathMatch[] = [
  { type: 'PathPrefix', value: '/v1/mailboxes' },
  { type: 'Exact', value: '/v1/tasks' },
  { type: 'Exact', value: '/v1/unfinished-tasks' },
  { type: 'Exact', value: '/v1/schedules' },
  { type: 'Exact', value: '/v1/cost' },
  { type: 'Exact', value: '/v1/cards' },
  { type: 'Exact', value: '/v1/caller' },
  { type: 'Exact', value: '/v1/permissions' },
  { type: 'Exact', value: '/v1/openapi.json' },
];

const PROTOCOLS_AND_PAGES: readonly PathMatch[] = [
  { type: 'PathPrefix', value: '/a2a' },
  { type: 'Exact', value: '/mcp' },
  { type: 'Exact', value: '/mcp/' },
  { type: 'Exact', value: '/' },
  { type: 'PathPrefix', value: '/assets' },
  { type: 'Exact', value: '/licenses.md' },
];

/** Tells the console where to sign in. Without this route, the console asks for a token. */
const SIGN_IN_SETTINGS: PathMatch = { type: 'Exact', value: '/sso.json' };

/** Tells MCP clients where to sign in (RFC 9728). In an Ingress, only some controllers match a prefix with a dot. */
const RESOURCE_METADATA: readonly PathMatch[] = [
  { type: 'Exact', value: '/.well-known/oauth-protected-resource' },
  { type: 'Exact', value: '/.well-known/oauth-protected-resource/mcp' },
];

/** The exposed gRPC services. Their port also serves `agenthub.v1.Admin`, which only this list keeps private. */
export const PUBLIC_GRPC_SERVICES: readonly string[] = [
  'agenthub.v1.Broker',
  'agenthub.v1.Registry',
  'agenthub.v1.Payloads',
  'agenthub.AgentHub',
  'eventbus.EventBus',
  'lf.a2a.v1.A2AService',
  'grpc.health.v1.Health',
  'grpc.reflection.v1.ServerReflection',
  'grpc.reflection.v1alpha.ServerReflection',
];
