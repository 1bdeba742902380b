/** A kind of caller. */
export interface Caller {
  readonly name: string;
  /** Its columns in `MAY` and in `SEES`. */
  readonly may: string;
  readonly sees: string;
  readonly headers: Readonly<Record<string, string>>;
  /** The agent that it acts as. */
  readonly agent: string;
  /** The caller whose tasks it aims at. */
  readonly aimsAt: Owner;
  /** It differs from another caller only in what it is admitted to, so one state of a task is enough. */
  readonly isVariant?: boolean;
  /** Instead of `headers`, it presents a token for the task, which this caller has created. */
  readonly taskToken?: { readonly creator: string; readonly allow: string };
}

/** The callers that have requested the tasks. */
export type Owner = 'requester' | 'user';

/** The settings of a broker, and who calls it. */
export interface Configuration {
  readonly name: string;
  /** The contents of the files, by the sections and keys that name them. */
  readonly files: Readonly<Record<string, Readonly<Record<string, string>>>>;
  /** The token that sets up the tasks and observes the effects. */
  readonly backEnd?: string;
  readonly callers: readonly Caller[];
}

const MAILBOXES = `['type:job-*', 'worker-*']`;

const POLICY = `
rules:
  - { who: ['token:requester'], be: ['requester*'], publish: ${MAILBOXES} }
  - { who: ['token:peer'], be: ['peer*'], publish: ${MAILBOXES} }
  - { who: ['group:users'], be: ['#caller'], publish: ${MAILBOXES} }
  - { who: ['token:worker'], be: [worker, 'worker-*'], work: ['type:job-*'] }
  - { who: ['token:auditor'], read: ['type:job-*', 'dead:type:job-*', 'worker-*'] }
  - { who: ['token:clerk'], manage: ${MAILBOXES} }
  - { who: ['token:operator'], read: ['type:job-*', 'dead:type:job-*', 'worker-*'], manage: ${MAILBOXES} }
  - { who: ['group:tenants'], be: ['*'], publish: ['*'], work: ['*'], read: ['*'], manage: ['*'], admin: ['*'] }
`;

const TOKENS = tokenLines(
  ...['unnamed', 'requester', 'peer', 'worker', 'auditor', 'operator', 'agent'],
  ...['user users', 'neighbor users', 'clerk clerks', 'tenant tenants namespace=acme'],
);

const STRANGER = caller('stranger', { sees: 'nobody', headers: {}, isVariant: true });
const TENANT = caller('tenant', { sees: 'nobody' });

/** A minimal policy. `peer` and `neighbor` have the rules of `requester` and `user`, and aim at their tasks. */
export const WITH_POLICY: Configuration = {
  name: 'policy',
  files: {
    auth: {
      tokensFile: TOKENS,
      adminTokensFile: tokenLines('admin', 'boss namespace=acme'),
      policyFile: POLICY,
    },
  },
  backEnd: tokenOf('admin'),
  callers: [
    STRANGER,
    { ...STRANGER, name: 'revoked', headers: bearer(tokenOf('revoked')) },
    caller('unnamed', { sees: 'nobody', isVariant: true }),
    caller('requester'),
    caller('peer', { sees: 'requester' }),
    caller('user', { agent: 'token:user', aimsAt: 'user' }),
    caller('neighbor', { may: 'peer', sees: 'user', agent: 'token:neighbor', aimsAt: 'user' }),
    holder('visitor', 'requester', 'read'),
    holder('guest', 'requester', 'input,cancel'),
    holder('delegate', 'operator', 'input,cancel'),
    ...['worker', 'auditor', 'clerk', 'operator'].map((name) => caller(name)),
    caller('admin', { sees: 'agent', isVariant: true }),
    TENANT,
    { ...TENANT, name: 'boss', isVariant: true, headers: bearer(tokenOf('boss')) },
  ],
};

/** A laptop, the default with credentials, and a minimal policy. */
export const CONFIGURATIONS: readonly Configuration[] = [
  {
    name: 'no credentials',
    files: {},
    callers: [
      { ...STRANGER, name: 'proxied', headers: { 'x-forwarded-for': '192.0.2.1' } },
      caller('local', { may: 'admin', sees: 'agent', headers: {}, isVariant: true }),
      holder('visitor', 'local', 'read'),
    ],
  },
  {
    name: 'tokens',
    files: { auth: { tokensFile: TOKENS } },
    backEnd: tokenOf('agent'),
    callers: [
      STRANGER,
      caller('agent'),
      holder('visitor', 'agent', 'read'),
      holder('helper', 'agent', 'input,cancel'),
      TENANT,
    ],
  },
  WITH_POLICY,
];

/** The header for a token, if there is one. */
export function bearer(token: string | undefined): Record<string, string> {
  return token === undefined ? {} : { authorization: `Bearer ${token}` };
}

function caller(name: string, more: Partial<Caller> = {}): Caller {
  const headers = bearer(tokenOf(name));
  return { name, may: name, sees: name, headers, agent: name, aimsAt: 'requester', ...more };
}

function holder(name: string, creator: string, allow: string): Caller {
  return caller(name, {
    sees: 'token',
    headers: {},
    taskToken: { creator, allow },
    isVariant: allow !== 'read',
  });
}

function tokenOf(name: string): string {
  return `the-long-token-of-${name}`;
}

function tokenLines(...principals: string[]): string {
  return principals.map((line) => `${tokenOf(line.split(' ')[0]!)} ${line}\n`).join('');
}
