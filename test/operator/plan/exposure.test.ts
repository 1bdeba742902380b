import { describe, expect, test } from '@jest/globals';
import { parse } from 'yaml';
import { z } from 'zod';
import type { KubeObject } from '../../../operator/api/object.ts';
import { isOfExposure, PORTS, REVISION } from '../../../operator/plan/context.ts';
import { PUBLIC_GRPC_SERVICES, publicHttpPaths } from '../../../operator/plan/exposure/public-paths.ts';
import { plan } from '../../../operator/plan/plan.ts';
import type { Plan } from '../../../operator/plan/plan.ts';
import type { Snapshot } from '../../../operator/plan/snapshot.ts';
import { cluster, existingSecrets, newClusterSnapshot } from './support.ts';

const http = { host: 'hub.example.org' };
const grpc = { host: 'grpc.example.org' };
const gateway = { parentRefs: [{ name: 'public' }] };
const GATEWAY = { expose: { http, grpc, gateway } };
const INGRESS = { expose: { http, grpc, ingress: {} } };
const TLS = { tls: { secretName: 'tls' } };
const POLICY = { policy: { secretName: 'policy' } };
const ADMINISTERED = { expose: { http: { ...http, administration: true }, gateway }, auth: POLICY };
const SSO = {
  jwt: {
    issuer: 'https://id.example.org',
    jwksUrl: 'https://id.example.org/keys',
    requiredClaims: { hd: ['example.org'] },
    sso: {},
  },
};
const NO_KINDS = newClusterSnapshot(cluster()).kinds;

function planned(spec: object, overrides: Partial<Snapshot> = {}): Plan {
  return plan({
    ...newClusterSnapshot(cluster(spec)),
    kinds: { ...NO_KINDS, ingress: true, gatewayRoutes: true },
    secrets: {
      ...existingSecrets(),
      tls: { keys: ['tls.crt', 'tls.key'], fingerprint: 'tls' },
      policy: { keys: ['policy.yaml'], fingerprint: 'policy' },
    },
    ...overrides,
  });
}

const find = ({ apply }: Plan, kind: string, name: string) =>
  JSON.parse(JSON.stringify(apply.find((each) => each.kind === kind && each.metadata.name.startsWith(name))));
const exposed = (objects: readonly KubeObject[]) =>
  objects
    .filter(isOfExposure)
    .map(({ kind, metadata }) => `${kind} ${metadata.name.replace('hub-public-', '')}`);
const configOf = (spec: object) =>
  parse(find(planned(spec), 'ConfigMap', 'hub-default').data['agenthub.yaml']);
const revisionOf = (spec: object) =>
  find(planned(spec), 'StatefulSet', 'hub-default').spec.template.metadata.annotations[REVISION];
const degraded = ({ status }: Plan) => status.conditions?.find(({ type }) => type === 'Degraded')?.reason;

describe('the objects of spec.expose', () => {
  test.each([
    ['without spec.expose', {}, [], ['Service http', 'Ingress http', 'Service grpc', 'Ingress grpc']],
    [
      'for HTTP alone',
      { expose: { http, ingress: {} } },
      ['Service http', 'Ingress http'],
      ['Service grpc', 'Ingress grpc'],
    ],
    [
      'for a Gateway',
      GATEWAY,
      ['Service http', 'HTTPRoute http', 'Service grpc', 'GRPCRoute grpc'],
      ['Ingress http', 'Ingress grpc'],
    ],
  ])('a spec %s removes the objects that it does not need', (_, spec, applied, removed) => {
    const made = planned(spec, { children: planned(INGRESS).apply });
    expect([exposed(made.apply), exposed(made.removeObjects)]).toEqual([applied, removed]);
  });

  test.each([
    ['http', {}, 'http', 'http', 'HTTP'],
    ['http', TLS, 'https', 'https', 'HTTPS'],
    ['grpc', {}, 'kubernetes.io/h2c', 'h2c', 'GRPC'],
    ['grpc', TLS, 'https', 'https', 'GRPCS'],
  ])(
    'the %s back end with %j declares its protocol to each proxy',
    (name, spec, appProtocol, traefik, nginx) => {
      const made = planned({ ...INGRESS, ...spec });
      expect(find(made, 'Service', `hub-public-${name}`)).toMatchObject({
        metadata: { annotations: { 'traefik.ingress.kubernetes.io/service.serversscheme': traefik } },
        spec: { ports: [{ appProtocol }] },
      });
      expect(find(made, 'Ingress', `hub-public-${name}`).metadata.annotations).toMatchObject({
        'nginx.ingress.kubernetes.io/backend-protocol': nginx,
      });
    },
  );

  test('HTTP is routed to the public port, even if the Service for agents has none', () => {
    const made = planned({ ...GATEWAY, service: { httpPort: 0 } });
    expect(find(made, 'HTTPRoute', 'hub').spec.rules).toMatchObject([
      { backendRefs: [{ name: 'hub-public-http', port: PORTS.api }] },
    ]);
    expect(find(made, 'Service', 'hub-public-http').spec.ports).toMatchObject([
      { port: PORTS.api, targetPort: 'api' },
    ]);
  });

  test.each([
    [{}, { request: '0s' }],
    [{ disableTimeout: false }, undefined],
  ])('an HTTPRoute with %j has the timeouts %j', (settings, timeouts) => {
    const made = planned({ expose: { http, gateway: { ...gateway, ...settings } } });
    expect(find(made, 'HTTPRoute', 'hub').spec.rules[0].timeouts).toEqual(timeouts);
  });

  test("an endpoint's annotations override the operator's on its own Ingress", () => {
    const size = 'nginx.ingress.kubernetes.io/proxy-body-size';
    const made = planned({ expose: { http: { ...http, annotations: { [size]: '8m' } }, grpc, ingress: {} } });
    const sizes = ['http', 'grpc'].map(
      (name) => find(made, 'Ingress', `hub-public-${name}`).metadata.annotations[size],
    );
    expect(sizes).toEqual(['8m', '0']);
  });
});

describe('the routes of spec.expose', () => {
  const path = z.strictObject({
    type: z.enum(['Exact', 'PathPrefix']),
    value: z
      .string()
      .max(1024)
      .regex(/^\/[-\w/.~!$&'()*+,;=:@]*$/)
      .refine((value) => !/\/\/|\/\.\.?(\/|$)/.test(value)),
  });
  const method = z.strictObject({
    type: z.literal('Exact'),
    service: z
      .string()
      .max(1024)
      .regex(/^\.?[a-z_]\w*(\.[a-z_]\w*)*$/i),
  });
  const timeouts = z.strictObject({ request: z.string().regex(/^(\d{1,5}(h|m|s|ms)){1,4}$/) });
  const name = z.string().max(253);
  const backendRefs = z.array(z.strictObject({ name, port: z.int().min(1).max(65_535) })).max(16);

  /** The limits of the standard CRDs of Gateway API 1.2.0. A field that is not listed here must be looked up there first. */
  const limits = (rule: z.ZodType<{ matches: unknown[] }>) =>
    z.strictObject({
      parentRefs: z.array(z.strictObject({ name, namespace: z.string().max(63), sectionName: name })).max(32),
      hostnames: z.array(name).max(16),
      rules: z
        .array(rule)
        .max(16)
        .refine((rules) => rules.flatMap(({ matches }) => matches).length <= 128),
    });

  test.each([
    [
      'HTTPRoute',
      z.strictObject({ matches: z.array(z.strictObject({ path })).min(1).max(64), backendRefs, timeouts }),
      publicHttpPaths(cluster(GATEWAY).spec).map((path) => ({ path })),
    ],
    [
      'GRPCRoute',
      z.strictObject({ matches: z.array(z.strictObject({ method })).min(1).max(8), backendRefs }),
      PUBLIC_GRPC_SERVICES.map((service) => ({ method: { type: 'Exact', service } })),
    ],
  ])('the %s has every public match, within the limits of Gateway API 1.2', (kind, rule, expected) => {
    const parentRefs = [{ name: 'public', namespace: 'gateways', sectionName: 'https' }];
    const route = find(planned({ expose: { http, grpc, gateway: { parentRefs } } }), kind, 'hub');
    const { rules } = limits(rule).parse(route.spec);
    expect(rules.flatMap(({ matches }) => matches)).toEqual(expected);
  });
});

describe('the brokers of an exposed cluster', () => {
  test.each([
    [{ http, grpc }, { publicUrl: 'https://hub.example.org' }],
    [{ http: { ...http, scheme: 'http', port: 8000 } }, { publicUrl: 'http://hub.example.org:8000' }],
    [{ grpc: { ...grpc, inCards: true } }, { grpcAddress: 'grpc.example.org:443' }],
    [{ grpc }, undefined],
  ])('the endpoints %j configure cards with %j', (endpoints, a2a) => {
    expect(configOf({ expose: { ...endpoints, gateway } }).a2a).toEqual(a2a);
  });

  test.each([
    [undefined, [http.host]],
    [['a.org'], ['a.org', http.host]],
    ['a.org, b.org', ['a.org', 'b.org', http.host]],
  ])('anonymous brokers add the public host to the allowed hosts %j', (allowedHosts, expected) => {
    const spec = { ...GATEWAY, auth: { anonymous: true }, config: { http: { allowedHosts } } };
    expect(configOf(spec).http.allowedHosts).toEqual(expected);
  });

  test('brokers are replaced only if their configuration changes', () => {
    expect(revisionOf(GATEWAY)).not.toBe(revisionOf({}));
    expect(revisionOf(GATEWAY)).toBe(revisionOf(INGRESS));
    expect(revisionOf({ expose: { grpc, gateway } })).toBe(revisionOf({}));
  });
});

describe('spec.expose.http.administration', () => {
  const off = { ...ADMINISTERED, expose: { http, gateway } };

  test('routes all of /v1 to the public port, and replaces the brokers with some that serve it there', () => {
    const [rule] = find(planned(ADMINISTERED), 'HTTPRoute', 'hub').spec.rules;
    expect(rule.matches).toContainEqual({ path: { type: 'PathPrefix', value: '/v1' } });
    expect(rule.backendRefs).toEqual([{ name: 'hub-public-http', port: PORTS.api }]);
    expect(configOf(ADMINISTERED).http).toMatchObject({
      publicAdministration: true,
      privatePort: PORTS.http,
    });
    expect(revisionOf(ADMINISTERED)).not.toBe(revisionOf(off));
    expect(degraded(planned(ADMINISTERED))).toBe('AsExpected');
  });

  test('routes all of /v1 in an Ingress', () => {
    const spec = { ...ADMINISTERED, expose: { http: ADMINISTERED.expose.http, ingress: {} } };
    expect(find(planned(spec), 'Ingress', 'hub').spec.rules[0].http.paths).toContainEqual({
      path: '/v1',
      pathType: 'Prefix',
      backend: { service: { name: 'hub-public-http', port: { number: PORTS.api } } },
    });
  });

  test.each([{}, { anonymous: true }, { ...POLICY, anonymous: true }])(
    'is reported and changes no object with auth %j',
    (auth) => {
      const made = planned({ ...ADMINISTERED, auth });
      expect(degraded(made)).toBe('AdministrationUnprotected');
      expect(made.apply).toEqual(planned({ ...off, auth }).apply);
    },
  );

  test("can't be bypassed with spec.config", () => {
    const config = { http: { publicAdministration: true } };
    expect(configOf({ ...off, config }).http).not.toHaveProperty('publicAdministration');
  });
});

describe('spec.auth.jwt.sso', () => {
  const pathsOf = (spec: object) =>
    find(planned(spec), 'Ingress', 'hub-public-http').spec.rules[0].http.paths;

  test('adds the routes for sign-in, with the path type that ingress-nginx needs for a dot', () => {
    expect(pathsOf({ ...INGRESS, auth: SSO })).toMatchObject([
      ...pathsOf(INGRESS),
      { path: '/sso.json', pathType: 'ImplementationSpecific' },
      { path: '/.well-known/oauth-protected-resource', pathType: 'ImplementationSpecific' },
      { path: '/.well-known/oauth-protected-resource/mcp', pathType: 'ImplementationSpecific' },
    ]);
  });

  test('tells the brokers their public URL, which a JWT issuer alone does not', () => {
    expect(configOf({ ...INGRESS, auth: SSO }).http.publicUrl).toBe('https://hub.example.org');
    const jwt = { ...SSO.jwt, sso: undefined };
    expect(configOf({ ...INGRESS, auth: { jwt } }).http).not.toHaveProperty('publicUrl');
  });
});

describe('the status of an exposed cluster', () => {
  test.each([
    ['GatewayApiUnavailable', GATEWAY],
    ['IngressUnavailable', INGRESS],
  ])('%s leaves existing routes alone, and does not stop the brokers', (reason, spec) => {
    const made = planned(spec, { kinds: NO_KINDS, children: planned(INGRESS).apply });
    expect(degraded(made)).toBe(reason);
    expect(exposed([...made.apply, ...made.removeObjects])).toEqual([]);
    expect(made.apply.map(({ kind }) => kind)).toContain('StatefulSet');
  });

  test.each([
    [['False'], 2, 'RouteNotAccepted'],
    [['False'], 1, 'AsExpected'],
    [['False', 'True'], 2, 'AsExpected'],
    [['Unknown'], 2, 'AsExpected'],
  ])('listeners with Accepted %j for generation %i of 2 give %s', (verdicts, observedGeneration, reason) => {
    const route = find(planned(GATEWAY), 'GRPCRoute', 'hub');
    const parents = verdicts.map((status) => ({
      parentRef: { name: 'public' },
      conditions: [{ type: 'Accepted', status, observedGeneration }],
    }));
    const children = [{ ...route, metadata: { ...route.metadata, generation: 2 }, status: { parents } }];
    expect(degraded(planned(GATEWAY, { children }))).toBe(reason);
  });
});

test.each([
  [true, undefined, 'Prefix'],
  [true, 'openshift-default', 'Prefix'],
  [true, 'traefik', 'Exact'],
  [false, undefined, 'Exact'],
])('with openshift %s and the class %s, single paths have the type %s', (openshift, className, type) => {
  const made = planned({ expose: { http, ingress: { className } } }, { openshift });
  const { paths } = find(made, 'Ingress', 'hub-public-http').spec.rules[0].http;
  const types = Object.fromEntries(paths.map(({ path, pathType }) => [path, pathType]));
  expect(types).toMatchObject({ '/': type, '/mcp': type, '/v1/tasks': type, '/a2a': 'Prefix' });
  expect(Object.values(types).includes('Exact')).toBe(type === 'Exact');
});
