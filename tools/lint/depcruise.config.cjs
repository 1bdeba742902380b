/**
 * Allowed imports. A folder may import from itself, from the folders and files listed here, and from packages. src/cli
 * may import everything.
 */
const LOWER_LAYERS = ['std', 'core', 'wire'];
const ALLOWED = {
  std: [],
  core: ['std'],
  wire: ['std', 'core'],
  config: [
    'std',
    'core/broker-address.ts',
    'core/mailbox-name.ts',
    'core/placement/rules.ts',
    'wire/feature-level.ts',
  ],
  nats: ['std', 'core/nats-storage.ts', 'config/nats-url.ts'],
  obs: [
    'std',
    'wire/documents/capacity.ts',
    'wire/native/tasks/trace-context.ts',
    'wire/native/status.ts',
    'wire/gen',
    'config/otlp-endpoint.ts',
  ],
  client: LOWER_LAYERS,
  log: [...LOWER_LAYERS, 'nats'],
  cluster: [...LOWER_LAYERS, 'nats'],
  history: [...LOWER_LAYERS, 'nats', 'obs'],
  transport: ['std', 'core/overload', 'wire', 'obs', 'config'],
  auth: [
    ...LOWER_LAYERS,
    'obs',
    'config',
    'transport/call-info.ts',
    'transport/local-caller.ts',
    'transport/tls/expired-certificate.ts',
  ],
  'auth/policy': ['std', 'core'],
  broker: [...LOWER_LAYERS, 'log', 'cluster', 'history/history.ts', 'obs', 'config/throttle.ts'],
  api: [
    ...LOWER_LAYERS,
    'log',
    'cluster',
    'history/history.ts',
    'obs',
    'broker',
    'auth',
    'client/tasks/failures.ts',
    'client/hub/hub.ts',
    'client/job/task-context.ts',
    'client/connection/link.ts',
    'config/globs.ts',
    'config/throttle.ts',
    'config/units.ts',
    'transport/call-info.ts',
  ],
  frontend: [...LOWER_LAYERS, 'api', 'transport', 'client', 'config/kinds.ts', 'obs/internal-errors.ts'],
  sidecar: [...LOWER_LAYERS, 'client'],
  server: [
    ...LOWER_LAYERS,
    'config',
    'nats',
    'obs',
    'log',
    'cluster',
    'history',
    'transport',
    'auth',
    'broker',
    'api',
    'frontend',
  ],
};

/** The folders of src/broker, from the lowest floor to the highest. A folder imports only those on lower floors. */
const BROKER_FLOORS = [
  ['base'],
  ['owner'],
  ['rpc', 'scans'],
  ['sessions', 'shards'],
  ['payloads', 'remote', 'tasks'],
  ['ingress'],
  ['trees'],
  ['inputs', 'queries', 'repair'],
  ['admin', 'balancing', 'drain', 'erasure'],
];

/** The folders of src/broker/owner, like BROKER_FLOORS. */
const OWNER_FLOORS = [
  ['base'],
  ['log'],
  ['offload', 'queues'],
  ['streams'],
  ['trees'],
  ['tasks'],
  ['delivery'],
];

/** The folders of src/client, like BROKER_FLOORS. */
const CLIENT_FLOORS = [
  ['base'],
  ['async', 'values'],
  ['tasks'],
  ['connection'],
  ['transfers'],
  ['session'],
  ['queries'],
  ['events'],
  ['contracts', 'publishing'],
  ['subtasks'],
  ['steps'],
  ['job'],
  ['workers'],
  ['hub'],
  ['chat', 'testing'],
  ['ai-sdk'],
];

// fingerprint.ts uses node:crypto, but its results depend only on its arguments.
const PURE = [
  '^src/std/(?!(system|files|hash/fingerprint)\\.ts)',
  '^src/(core|auth/policy|wire)/',
  '^src/config/(nats-url|otlp-endpoint)\\.ts$',
];

const direction = Object.entries(ALLOWED).map(([folder, allowed]) => ({
  name: `imports-of-${folder.replaceAll('/', '-')}`,
  comment: `src/${folder} may import only: ${allowed.join(', ')}`,
  severity: 'error',
  from: { path: `^src/${folder}/` },
  to: {
    path: '^(src|operator|test|examples|tools)/',
    pathNot: [folder, ...allowed].map((name) => `^src/${name}${name.endsWith('.ts') ? '$' : '/'}`),
  },
}));

/** The rules for the floors of a folder of src. `topFiles` connect its parts, and no part imports them. */
function floorRules(root, floors, topFiles) {
  const name = root.replaceAll('/', '-');
  const pathOf = (folder) => `^src/${root}/${folder}/`;
  const directions = floors.flatMap((folders, floor) =>
    folders.map((folder) => ({
      name: `${name}-${folder}-imports-only-lower-floors`,
      comment: 'Move the shared code to a lower floor, or declare the interface that this folder needs.',
      severity: 'error',
      from: { path: pathOf(folder) },
      to: { path: `^src/${root}/`, pathNot: [folder, ...floors.slice(0, floor).flat()].map(pathOf) },
    })),
  );
  const placement = {
    name: `${name}-files-are-on-a-floor`,
    comment: `Move the file into a folder on a floor of src/${root}, or add its folder to those floors.`,
    severity: 'error',
    from: {},
    module: {
      path: `^src/${root}/`,
      pathNot: [...topFiles.map((file) => `^src/${root}/${file}$`), ...floors.flat().map(pathOf)],
      // A rule about modules needs a limit. This is the highest that dependency-cruiser accepts.
      numberOfDependentsLessThan: 100,
    },
  };
  return [...directions, placement];
}

module.exports = {
  forbidden: [
    ...direction,
    ...floorRules('client', CLIENT_FLOORS, ['index.ts']),
    ...floorRules('broker', BROKER_FLOORS, ['broker.ts', 'broker-options.ts']),
    ...floorRules('broker/owner', OWNER_FLOORS, ['owner.ts', 'options.ts', 'listener.ts', 'view.ts']),
    {
      name: 'front-ends-import-only-types-from-the-api',
      comment: 'A front end gets its Api from src/server, and its clients from Api.authenticate.',
      severity: 'error',
      from: { path: '^src/frontend/' },
      to: { path: '^src/api/', dependencyTypesNot: ['type-only'] },
    },
    {
      name: 'front-ends-are-independent',
      severity: 'error',
      from: { path: '^src/frontend/([^/]+)/' },
      to: { path: '^src/frontend/', pathNot: '^src/frontend/$1/' },
    },
    {
      name: 'the-api-knows-no-owners-or-shards',
      comment:
        'The API decides who may, and the broker knows how. Only sessions call an owner, on the hot path.',
      severity: 'error',
      from: { path: '^src/api/', pathNot: '^src/api/sessions/' },
      to: { path: '^src/(broker/owner|core/shard)/' },
    },
    {
      name: 'queries-only-read-owners',
      comment: 'A query gets an OwnerView.',
      severity: 'error',
      from: { path: '^src/broker/(queries|scans)/' },
      to: { path: '^src/broker/owner/owner\\.ts$' },
    },
    {
      name: 'no-cycles',
      severity: 'error',
      from: {},
      to: { circular: true },
    },
    {
      name: 'pure-code-has-no-io',
      comment: 'Pure code depends only on its arguments.',
      severity: 'error',
      from: { path: PURE },
      to: { dependencyTypes: ['core'], pathNot: '^(node:)?(buffer|util)$' },
    },
    {
      name: 'src-stands-alone',
      severity: 'error',
      from: { path: '^src/' },
      to: { path: '^(operator|test|examples|tools)/' },
    },
    {
      name: 'console-stands-alone',
      comment: 'The console uses only the public HTTP API, and only its own packages.',
      severity: 'error',
      from: { path: '^console/' },
      to: { path: '^(src|operator|packages|test|examples|tools|node_modules)/' },
    },
    {
      name: 'only-tests-import-the-console',
      severity: 'error',
      from: { pathNot: '^(console|test)/' },
      to: { path: '^console/' },
    },
    {
      name: 'operator-sees-only-std-core-wire-config',
      severity: 'error',
      from: { path: '^operator/' },
      to: {
        path: '^(src|test|examples|tools)/',
        pathNot: '^src/(std|core|wire|config)/',
      },
    },
    {
      name: 'plan-knows-no-kubernetes-client',
      severity: 'error',
      from: { path: '^operator/plan/' },
      to: { path: '^operator/kube/|^node_modules/@kubernetes/' },
    },
    {
      name: 'examples-use-the-public-names',
      comment: 'Examples show what a user of the package can write.',
      severity: 'error',
      from: { path: '^examples/' },
      to: { path: '^src/', pathNot: ['^src/client/index\\.ts$', '^src/client/[^/]+/index\\.ts$'] },
    },
    {
      name: 'the-main-entry-loads-no-subpath',
      comment: 'A program that only connects must not load a test broker, or need a framework.',
      severity: 'error',
      from: { path: '^src/client/index\\.ts$' },
      to: { path: '^src/client/(testing|chat|ai-sdk)/', reachable: true },
    },
    {
      name: 'nats-stays-behind-its-adapters',
      severity: 'error',
      from: { path: '^src/', pathNot: '^src/(nats|log/jetstream|cluster/nats|history/nats)/' },
      to: { path: '^node_modules/nats/' },
    },
    {
      name: 'kubernetes-client-stays-in-operator-kube',
      severity: 'error',
      from: { path: '^(src|operator)/', pathNot: '^operator/kube/' },
      to: { path: '^node_modules/@kubernetes/' },
    },
    {
      name: 'src-needs-no-development-package',
      severity: 'error',
      from: { path: '^(src|operator)/' },
      to: {
        dependencyTypes: ['npm-dev', 'npm-no-pkg', 'npm-unknown'],
        dependencyTypesNot: ['type-only', 'npm-peer'],
      },
    },
    {
      name: 'only-its-adapter-needs-the-ai-sdk',
      severity: 'error',
      from: { path: '^(src|operator)/', pathNot: '^src/client/ai-sdk/' },
      to: { dependencyTypes: ['npm-peer'], dependencyTypesNot: ['type-only'] },
    },
    {
      name: 'everything-resolves',
      severity: 'error',
      from: {},
      to: { couldNotResolve: true },
    },
  ],
  options: {
    // `make check` does not install the packages of these folders.
    exclude: { path: '^(examples/nextjs|tools/site)/' },
    doNotFollow: { path: 'node_modules' },
    tsConfig: { fileName: 'tsconfig.json' },
    tsPreCompilationDeps: true,
    enhancedResolveOptions: {
      exportsFields: ['exports'],
      conditionNames: ['import', 'node', 'default', 'types'],
    },
  },
};
