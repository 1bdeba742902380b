/**
 * Who may import whom. A folder may import from itself, the folders named here, and packages. The roots (src/cli,
 * src/workers, and the files in src itself) put the parts together, and may import everything.
 */
const SEES = {
  std: [],
  core: ['std'],
  trust: ['std', 'core'],
  wire: ['std', 'core'],
  config: ['std'],
  obs: ['std', 'wire/capacity.ts', 'wire/trace-context.ts'],
  nats: ['std'],
  log: ['std', 'core', 'wire', 'nats'],
  cluster: ['std', 'core', 'wire', 'nats'],
  grpc: ['std'],
  broker: ['std', 'core', 'wire', 'log', 'cluster', 'obs'],
  edge: ['std', 'core', 'trust', 'wire', 'log', 'cluster', 'grpc', 'broker', 'obs', 'config'],
  client: ['std', 'core', 'wire'],
};

// nkeys.ts uses node:crypto, but its signatures depend only on its arguments.
const PURE = '^src/(std/(?!(system|nkeys)\\.ts)|core/|trust/|wire/)';

const direction = Object.entries(SEES).map(([folder, sees]) => ({
  name: `${folder}-sees-only-${['itself', ...sees].join('-').replaceAll('/', '-')}`,
  severity: 'error',
  from: { path: `^src/${folder}/` },
  to: {
    path: '^(src|operator|test|examples|tools)/',
    pathNot: [folder, ...sees].map((name) => `^src/${name}${name.endsWith('.ts') ? '$' : '/'}`),
  },
}));

module.exports = {
  forbidden: [
    ...direction,
    {
      name: 'an-owner-knows-no-sessions-or-brokers',
      severity: 'error',
      from: { path: '^src/broker/owner/' },
      to: { path: '^src/broker/', pathNot: '^src/broker/(owner/|turns\\.ts$|traces\\.ts$)' },
    },
    {
      name: 'no-cycles',
      severity: 'error',
      from: {},
      to: { circular: true },
    },
    {
      name: 'pure-code-has-no-io',
      comment: 'It would no longer be a function of its arguments.',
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
      name: 'operator-sees-only-std-core-wire-config',
      severity: 'error',
      from: { path: '^operator/' },
      to: { path: '^(src|test|examples|tools)/', pathNot: '^src/(std|core|wire|config)/' },
    },
    {
      name: 'plan-knows-no-kubernetes-client',
      severity: 'error',
      from: { path: '^operator/plan/' },
      to: { path: '^operator/kube/|^node_modules/@kubernetes/' },
    },
    {
      name: 'examples-use-the-public-names',
      comment: 'They show what a user of the package can write.',
      severity: 'error',
      from: { path: '^examples/' },
      to: { path: '^src/', pathNot: '^src/(embedded|client/index)\\.ts$' },
    },
    {
      name: 'nats-stays-behind-its-adapters',
      severity: 'error',
      from: { path: '^src/', pathNot: '^src/(nats/[-a-z]+|log/jetstream[-a-z]*|cluster/nats[-a-z]*)\\.ts$' },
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
      to: { dependencyTypes: ['npm-dev', 'npm-no-pkg', 'npm-unknown'], dependencyTypesNot: ['type-only'] },
    },
    {
      name: 'everything-resolves',
      severity: 'error',
      from: {},
      to: { couldNotResolve: true },
    },
  ],
  options: {
    doNotFollow: { path: 'node_modules' },
    tsConfig: { fileName: 'tsconfig.json' },
    tsPreCompilationDeps: true,
    enhancedResolveOptions: {
      exportsFields: ['exports'],
      conditionNames: ['import', 'node', 'default', 'types'],
    },
  },
};
