import { z } from 'zod';
import { laterRule, objectName, withRules, secretKey, seconds, section } from '../schema.ts';

/** Why the API server, or else the operator, refuses a public Service. */
export const ANONYMOUS_SERVICE =
  'with auth.anonymous, everyone who reaches a load balancer or a node can publish and read tasks: remove auth.anonymous, or set service.allowAnonymous';

/** Why the API server, or else the operator, refuses an issuer. */
export const UNRESTRICTED_ISSUER =
  'auth.jwt lets every user of the issuer read all tasks: set auth.policy, or auth.jwt.requiredClaims';

/** `spec.tls`. */
export const tls = withRules(
  z
    .object({
      secretName: objectName(
        'Secret with the keys tls.crt and tls.key (kubernetes.io/tls). The certificate should name the Service and ' +
          '`*.<cluster>-brokers.<namespace>.svc`.',
      ).optional(),
      issuerRef: z
        .object({
          name: objectName('Name of the issuer.'),
          kind: z
            .string()
            .min(1)
            .max(63)
            .default('Issuer')
            .describe('Kind of the issuer: Issuer, in the namespace of the cluster, or ClusterIssuer.'),
          group: z
            .string()
            .min(1)
            .max(253)
            .default('cert-manager.io')
            .describe('API group of the issuer; change it for external issuers.'),
        })
        .optional()
        .describe(
          'A cert-manager issuer. The operator requests a certificate for the names of the Services, in the Secret `<cluster>-tls`, and cert-manager renews it.',
        ),
      dnsNames: z
        .array(z.string().min(1).max(253))
        .max(32)
        .default([])
        .describe('Additional DNS names in the issued certificate, such as that of a load balancer.'),
      clientCa: secretKey('ca.crt', 'CAs that sign the certificates of agents.').optional(),
    })
    .optional()
    .describe('Encrypts the gRPC and HTTP ports. Changes in the Secrets need no restart.'),
  {
    rule: 'has(self.secretName) != has(self.issuerRef)',
    message:
      'give one of secretName (an existing certificate) and issuerRef (a certificate from cert-manager)',
  },
  {
    rule: 'has(self.issuerRef) || !has(self.dnsNames) || self.dnsNames.size() == 0',
    message: 'dnsNames apply only to issuerRef; the certificate in secretName already has its names',
    fieldPath: '.dnsNames',
  },
);

const audience = z
  .array(z.string().min(1).max(512))
  .min(1)
  .max(16)
  .default(['agenthub'])
  .describe('Accepted audiences (`aud`).');

const claim = (fallback: string, description: string) =>
  z.string().min(1).max(253).default(fallback).describe(description);

const texts = (description: string) =>
  z.array(z.string().min(1).max(512)).max(32).optional().describe(description);

/** The keys `sso.*` of the brokers, which have the defaults. */
const sso = z.object({
  clientId: z
    .string()
    .min(1)
    .max(512)
    .optional()
    .describe('Id of the console at the provider, as a public client. Without it, only MCP clients sign in.'),
  scopes: texts(
    'Scopes that the console requests in addition to `openid`. Default: `profile`, `email` and `offline_access`.',
  ),
  parameters: z
    .string()
    .max(2048)
    .optional()
    .describe("More parameters of the console's authorization request, as a query string: `audience=hub`."),
  token: z
    .enum(['access', 'id'])
    .optional()
    .describe(
      'Which token the console sends. With `id`, `audience` must include `clientId`. Default: `access`.',
    ),
  providerOrigins: texts(
    "Origins of the provider's token and revocation endpoints, if not that of `issuer`.",
  ),
  mcpScopes: texts('Scopes that MCP clients are told to request.'),
  mcpAuthorizationServer: z
    .string()
    .min(1)
    .max(2048)
    .optional()
    .describe('Where MCP clients sign in, if not at `issuer`.'),
});

const jwt = withRules(
  z.object({
    issuer: z.string().min(1).max(512).describe('Issuer of the tokens, exactly as in their `iss`.'),
    audience,
    jwksUrl: z
      .string()
      .min(1)
      .max(2048)
      .regex(/^https?:\/\/[^/]/)
      .optional()
      .describe("URL of the issuer's JSON Web Key Set. Brokers must be able to reach it."),
    jwks: secretKey(
      'jwks.json',
      'Keys of the issuer, as a JSON Web Key Set. Reloaded when they change.',
    ).optional(),
    ca: secretKey(
      'ca.crt',
      'CAs that sign the certificate of jwksUrl. Default: the system root CAs.',
    ).optional(),
    // A default would change the spec of existing clusters, and so replace their brokers.
    requiredClaims: z
      .record(z.string(), z.array(z.string().min(1).max(512)).min(1).max(64))
      .optional()
      .describe(
        'Claims that a token must have, each with its accepted values: `{ hd: [example.org] }`. Required unless `auth.policy` is set.',
      ),
    nameClaim: claim('sub', 'Claim with the name of the agent.'),
    groupsClaim: claim(
      'groups',
      'Claim with the groups of the agent. Claims may be nested: `realm_access.roles`.',
    ),
    namespaceClaim: z
      .string()
      .min(1)
      .max(253)
      .optional()
      .describe("Claim with the agent's AgentHub namespace. If unset, `namespaces` decides."),
    requireNamespace: z
      .boolean()
      .optional()
      .describe(
        'Can only be true: a token without its tenant is always refused. Brokers with an image before 0.9.0 need this field for that.',
      ),
    clockSkewSeconds: seconds(0, 3600, 30, 'Tolerated difference between the clocks of issuer and broker.'),
    sso: sso
      .optional()
      .describe(
        'Single sign-on at the issuer, for the console and for MCP clients, as in docs/operating/sso.md.',
      ),
  }),
  {
    rule: 'has(self.jwks) != has(self.jwksUrl)',
    message: 'the keys of the issuer are required: give one of jwksUrl and jwks',
  },
  {
    rule: 'has(self.jwksUrl) || !has(self.ca)',
    message: 'ca is for the certificate of jwksUrl; remove it, or give jwksUrl',
    fieldPath: '.ca',
  },
  laterRule((self) => `!has(${self}.requireNamespace) || ${self}.requireNamespace`, {
    message:
      'a token without its tenant is always refused: remove this field, and name such users in auth.namespaces',
    fieldPath: '.requireNamespace',
  }),
);

const serviceAccounts = z.object({
  audience,
  issuer: z
    .string()
    .min(1)
    .max(512)
    .optional()
    .describe('Issuer of the tokens. Default: discovered from the API server.'),
  // A default would change the spec of existing clusters, and so replace their brokers.
  namespaced: z
    .boolean()
    .optional()
    .describe(
      "Whether an agent's Kubernetes namespace is also its AgentHub namespace. `default` maps to the default namespace.",
    ),
  clockSkewSeconds: seconds(0, 3600, 30, 'Tolerated difference between clocks.'),
});

const clientCertificates = z.object({
  name: z
    .enum(['cn', 'dns', 'uri'])
    .default('cn')
    .describe(
      'Which part of a certificate names the agent: the common name, or the first subject alternative name of that type.',
    ),
  required: z
    .boolean()
    .default(true)
    .describe('Whether every agent needs a certificate, or may use a token instead.'),
});

/** `spec.auth`: authentication and authorization. */
export const auth = withRules(
  section(
    {
      anonymous: z
        .boolean()
        .default(false)
        .describe('Accepts agents without any credentials. Administration still needs a token.'),
      tokens: secretKey(
        'tokens',
        'Tokens of agents, one per line. Default: the operator generates one, in the Secret `<cluster>-agent-token`, key token.',
      ).optional(),
      tokenOverlapSeconds: seconds(
        0,
        31_536_000,
        86_400,
        'How long the generated token stays valid after its Secret was deleted or changed. The annotation `agenthub.io/revoke-agent-tokens` revokes it at once.',
      ),
      adminTokens: secretKey(
        'tokens',
        'Tokens of administrators, one per line, in addition to the one that the operator generates for itself.',
      ).optional(),
      jwt: withRules(
        jwt.optional().describe('Accepts agents with a JWT from an issuer (OIDC).'),
        ...(jwt.meta()?.['x-kubernetes-validations'] ?? []),
      ),
      serviceAccounts: serviceAccounts
        .optional()
        .describe(
          "Accepts pods with the token of their service account: those in the cluster's namespace, and others with `policy`, `namespaces` or `namespaced`. To read the API server's signing keys, brokers get a token without any other permissions.",
        ),
      clientCertificates: clientCertificates
        .optional()
        .describe('Accepts agents with a certificate signed by one of `tls.clientCa`.'),
      policy: secretKey(
        'policy.yaml',
        'Authorization policy, as in docs/operating/access.md. Without it, agents may do everything except administration. Changes need no restart.',
      ).optional(),
      namespaces: secretKey(
        'namespaces.yaml',
        'AgentHub namespaces with their members and limits, as in docs/operating/namespaces.md. Changes need no restart.',
      ).optional(),
    },
    'Authentication and authorization.',
  ),
  {
    rule: '!(self.anonymous && has(self.tokens))',
    message: 'anonymous admits every client: remove it, or remove tokens',
    fieldPath: '.anonymous',
  },
  {
    rule: '!(self.anonymous && (has(self.jwt) || has(self.serviceAccounts) || has(self.clientCertificates)))',
    message:
      'anonymous admits every client: remove it, or remove jwt, serviceAccounts and clientCertificates',
    fieldPath: '.anonymous',
  },
  laterRule(
    (self) =>
      `!has(${self}.jwt) || has(${self}.policy) || (has(${self}.jwt.requiredClaims) && ${self}.jwt.requiredClaims.size() > 0)`,
    { message: UNRESTRICTED_ISSUER, fieldPath: '.jwt' },
  ),
);
