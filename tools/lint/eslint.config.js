import js from '@eslint/js';
import reactHooks from 'eslint-plugin-react-hooks';
import ts from 'typescript-eslint';

/** Pure files, whose results depend only on their arguments. */
const PURE = [
  'src/std/**/*.ts',
  'src/core/**/*.ts',
  'src/auth/policy/**/*.ts',
  'src/wire/**/*.ts',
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

const ban = (message, ...names) => names.map((name) => ({ name, message }));
const TIMERS = ban(USE_CLOCK, 'setTimeout', 'setInterval', 'setImmediate');
const CLOCK = [...TIMERS, ...ban(USE_CLOCK, 'performance', 'queueMicrotask')];
const RANDOM = ban(USE_RANDOM, 'crypto');
const ENVIRONMENT = ban(
  'Pure code must not access its environment: pass the value in.',
  'process',
  'fetch',
  'console',
);
const noGlobals = (globals) => ['error', { globals, checkGlobalObject: true }];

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
  ].map((name) => [name, 'readonly']),
);

export default ts.config(
  {
    ignores: [
      '**/node_modules/**',
      '**/dist/**',
      'coverage/**',
      'examples/nextjs/**',
      'src/wire/gen/**',
      'console/src/api/schema.d.ts',
    ],
  },
  js.configs.recommended,
  ts.configs.recommendedTypeChecked,
  {
    languageOptions: { parserOptions: { projectService: true } },
    linterOptions: { reportUnusedDisableDirectives: 'error' },
    rules: {
      eqeqeq: 'error',
      'no-var': 'error',
      'object-shorthand': 'error',
      'prefer-const': 'error',
      '@typescript-eslint/consistent-type-definitions': 'off',
      '@typescript-eslint/consistent-type-imports': 'error',
      '@typescript-eslint/no-explicit-any': 'error',
      '@typescript-eslint/no-unused-vars': 'off', // tsc reports them
      '@typescript-eslint/restrict-template-expressions': [
        'error',
        { allowNumber: true, allowBoolean: true },
      ],
      '@typescript-eslint/switch-exhaustiveness-check': [
        'error',
        { considerDefaultExhaustiveForUnions: true },
      ],
    },
  },
  {
    files: ['src/**/*.ts', 'operator/**/*.ts'],
    ignores: [...ROOTS, SYSTEM],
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
      'no-restricted-syntax': ['error', ...CURRENT_DATE],
    },
  },
  {
    files: PURE,
    ignores: [SYSTEM, 'src/std/files.ts'],
    rules: {
      'no-restricted-globals': noGlobals([...CLOCK, ...RANDOM, ...ENVIRONMENT]),
      'no-restricted-syntax': ['error', ...CURRENT_DATE],
    },
  },
  {
    files: ['src/client/**/*.ts'],
    rules: { 'no-restricted-syntax': ['error', ...DISPOSAL] },
  },
  {
    files: ['{console,examples/chat/page}/src/**/*.{ts,tsx}'],
    extends: [reactHooks.configs.flat.recommended],
    rules: { 'no-restricted-syntax': ['error', ...RAW_HTML] },
  },
  {
    files: ['test/**/*.ts'],
    ignores: ['test/support/fast-check.ts'],
    languageOptions: { globals: TEST_GLOBALS },
    rules: {
      'no-restricted-imports': [
        'error',
        ...ban('Import the seeded test/support/fast-check.ts.', 'fast-check'),
      ],
      '@typescript-eslint/no-floating-promises': 'error',
      '@typescript-eslint/require-await': 'off',
      '@typescript-eslint/unbound-method': 'off',
      // Tests need no type annotations, so their values may be `any`.
      '@typescript-eslint/no-unsafe-argument': 'off',
      '@typescript-eslint/no-unsafe-assignment': 'off',
      '@typescript-eslint/no-unsafe-call': 'off',
      '@typescript-eslint/no-unsafe-member-access': 'off',
      '@typescript-eslint/no-unsafe-return': 'off',
      // tsc does not check the tests.
      'no-undef': 'error',
      '@typescript-eslint/no-unused-vars': [
        'error',
        {
          argsIgnorePattern: '^_',
          varsIgnorePattern: '^_',
          ignoreRestSiblings: true,
          ignoreUsingDeclarations: true,
        },
      ],
    },
  },
  {
    files: ['**/*.{js,cjs}'],
    extends: [ts.configs.disableTypeChecked],
    languageOptions: { globals: { console: 'readonly', process: 'readonly', URL: 'readonly' } },
    rules: { '@typescript-eslint/no-unused-vars': 'error' },
  },
  { files: ['**/*.cjs'], languageOptions: { sourceType: 'commonjs' } },
);
