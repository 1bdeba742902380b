/** Pure files, whose results depend only on their arguments. */
const PURE = [
  'src/std/**/*.ts',
  'src/core/**/*.ts',
  'src/auth/policy/**/*.ts',
  'src/wire/**/*.ts',
  'src/config/{nats-url,otlp-endpoint}.ts',
  'operator/plan/**/*.ts',
];
/** Files that run in simulations, with a virtual clock and seeded random numbers. */
const SIMULATED = ['src/log/**/*.ts', 'src/cluster/**/*.ts', 'src/broker/**/*.ts'];
/** The only file that uses the machine's clock and random numbers. */
const SYSTEM = 'src/std/system.ts';
/** Composition roots and entry points, which read the environment and handle signals. */
const ROOTS = ['src/cli/**/*.ts', 'src/server/**/*.ts', 'operator/main.ts'];

const USE_CLOCK = 'Inject a Clock (src/std/clock.ts).';
const USE_RANDOM = 'Inject a Random (src/std/clock.ts).';

const ban = (message: string, ...names: string[]): object[] => names.map((name) => ({ name, message }));
const TIMERS = ban(USE_CLOCK, 'setTimeout', 'setInterval', 'setImmediate');
const CLOCK = [...TIMERS, ...ban(USE_CLOCK, 'performance', 'queueMicrotask')];
const RANDOM = ban(USE_RANDOM, 'crypto');
const ENVIRONMENT = ban(
  'Pure code must not access its environment: pass the value in.',
  'process',
  'fetch',
  'console',
);
const noGlobals = (globals: object[]): unknown[] => ['error', { globals, checkGlobalObject: true }];

const NOW = { object: 'Date', property: 'now', message: USE_CLOCK };
/** `new Date()` and `Date()` read the clock. Converting a given time does not. */
const CURRENT_DATE = [
  "NewExpression[callee.name='Date'][arguments.length=0]",
  "CallExpression[callee.name='Date']",
].map((selector) => ({ selector, message: USE_CLOCK }));
const MATH_RANDOM = { object: 'Math', property: 'random', message: USE_RANDOM };
const PROCESS = ['env', 'argv', 'exit', 'exitCode', 'on', 'once', 'stdout', 'stderr'].map((property) => ({
  object: 'process',
  property,
  message: 'Only composition roots may access the process: pass the value in.',
}));

/** What the types of packages/client allow, but Node 22 lacks. */
const DISPOSAL = [
  'VariableDeclaration[kind=/using/]',
  'Identifier[name=/^((Async)?DisposableStack|SuppressedError)$/]',
].map((selector) => ({ selector, message: 'The SDK also runs on Node 22: use try and finally.' }));

/** Ways to turn a string into markup. The Content Security Policy blocks them at run time. */
const RAW_HTML = [
  ":matches(JSXIdentifier, Identifier)[name='dangerouslySetInnerHTML']",
  'MemberExpression[property.name=/^(innerHTML|outerHTML|insertAdjacentHTML)$/]',
].map((selector) => ({
  selector,
  message: 'Payloads, names and errors are untrusted: render them as text.',
}));

/** The globals of Node, its global types, and the globals of the code that tests run in a browser. */
const TEST_GLOBALS = Object.fromEntries(
  [
    ...Object.getOwnPropertyNames(globalThis),
    ...['NodeJS', 'RequestInit', 'ResponseInit'],
    ...['document', 'history', 'location', 'EventSource', 'HTMLDetailsElement'],
    ...['dispatchEvent', 'DOMRect', 'NodeFilter', 'Range'],
    ...['Element', 'getComputedStyle', 'requestAnimationFrame', 'Text'],
  ].map((name) => [name, 'readonly']),
);

/** For tests and JavaScript, which tsc does not check, and whose values may be `any`. */
const UNTYPED = {
  'typescript/no-unsafe-argument': 'off',
  'typescript/no-unsafe-assignment': 'off',
  'typescript/no-unsafe-call': 'off',
  'typescript/no-unsafe-member-access': 'off',
  'typescript/no-unsafe-return': 'off',
  'no-undef': 'error',
  'no-unused-vars': [
    'error',
    {
      argsIgnorePattern: '^_',
      varsIgnorePattern: '^_',
      ignoreRestSiblings: true,
      ignoreUsingDeclarations: true,
    },
  ],
};

export default {
  ignorePatterns: [
    '**/node_modules/**',
    '**/dist/**',
    'examples/nextjs/**',
    'src/wire/gen/**',
    'console/src/api/schema.d.ts',
  ],
  options: { typeAware: true, reportUnusedDisableDirectives: 'error' },
  plugins: ['typescript', 'react'],
  jsPlugins: [{ name: 'eslint-js', specifier: './tools/lint/node_modules/oxlint-plugin-eslint/index.js' }],
  categories: { correctness: 'error' },
  rules: {
    eqeqeq: 'error',
    'no-array-constructor': 'error',
    'no-case-declarations': 'error',
    'no-empty': 'error',
    'no-fallthrough': 'error',
    'no-prototype-builtins': 'error',
    'no-regex-spaces': 'error',
    'no-unexpected-multiline': 'error',
    'no-useless-assignment': 'error',
    'no-var': 'error',
    'object-shorthand': 'error',
    'prefer-const': 'error',
    'prefer-rest-params': 'error',
    'preserve-caught-error': 'error',
    'typescript/ban-ts-comment': 'error',
    'typescript/consistent-type-imports': 'error',
    'typescript/no-empty-object-type': 'error',
    'typescript/no-explicit-any': 'error',
    'typescript/no-misused-promises': 'error',
    'typescript/no-namespace': 'error',
    'typescript/no-require-imports': 'error',
    'typescript/no-unnecessary-type-assertion': 'error',
    'typescript/no-unnecessary-type-constraint': 'error',
    'typescript/no-unsafe-argument': 'error',
    'typescript/no-unsafe-assignment': 'error',
    'typescript/no-unsafe-call': 'error',
    'typescript/no-unsafe-enum-comparison': 'error',
    'typescript/no-unsafe-function-type': 'error',
    'typescript/no-unsafe-member-access': 'error',
    'typescript/no-unsafe-return': 'error',
    'typescript/only-throw-error': 'error',
    'typescript/prefer-promise-reject-errors': 'error',
    'typescript/require-await': 'error',
    'typescript/restrict-plus-operands': 'error',
    'typescript/restrict-template-expressions': ['error', { allowNumber: true, allowBoolean: true }],
    'typescript/switch-exhaustiveness-check': ['error', { considerDefaultExhaustiveForUnions: true }],
    // tsc reports these.
    'no-unused-private-class-members': 'off',
    'no-unused-vars': 'off',
    // These rules report correct idioms, such as `[...text]` for code points.
    'typescript/no-meaningless-void-operator': 'off',
    'typescript/no-misused-spread': 'off',
    'typescript/no-useless-default-assignment': 'off',
    'typescript/require-array-sort-compare': 'off',
  },
  overrides: [
    {
      files: ['src/**/*.ts', 'operator/**/*.ts'],
      excludeFiles: [...ROOTS, SYSTEM],
      rules: {
        'no-console': 'error',
        'no-restricted-globals': noGlobals(TIMERS),
        'no-restricted-properties': ['error', NOW, MATH_RANDOM, ...PROCESS],
      },
    },
    {
      files: SIMULATED,
      rules: {
        'no-restricted-globals': noGlobals([...CLOCK, ...RANDOM]),
        'eslint-js/no-restricted-syntax': ['error', ...CURRENT_DATE],
      },
    },
    {
      files: PURE,
      excludeFiles: [SYSTEM, 'src/std/files.ts'],
      rules: {
        'no-restricted-globals': noGlobals([...CLOCK, ...RANDOM, ...ENVIRONMENT]),
        'eslint-js/no-restricted-syntax': ['error', ...CURRENT_DATE],
      },
    },
    {
      files: ['src/client/**/*.ts'],
      rules: { 'eslint-js/no-restricted-syntax': ['error', ...DISPOSAL] },
    },
    {
      files: ['{console,examples/chat/page}/src/**/*.{ts,tsx}'],
      rules: {
        'react/rules-of-hooks': 'error',
        'react/unsupported-syntax': 'error',
        'eslint-js/no-restricted-syntax': ['error', ...RAW_HTML],
      },
    },
    {
      files: ['test/**/*.ts'],
      excludeFiles: ['test/support/fast-check.ts'],
      globals: TEST_GLOBALS,
      rules: {
        'no-restricted-imports': [
          'error',
          ...ban('Import the seeded test/support/fast-check.ts.', 'fast-check'),
        ],
        'typescript/require-await': 'off',
        'typescript/unbound-method': 'off',
        ...UNTYPED,
      },
    },
    {
      files: ['**/*.{js,cjs}'],
      env: { node: true },
      rules: { ...UNTYPED, 'no-redeclare': ['error', { builtinGlobals: false }] },
    },
  ],
};
