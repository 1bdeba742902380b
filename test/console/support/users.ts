import { writeFileSync } from 'node:fs';
import { join } from 'node:path';

/** Each of these users exists in every namespace. `admin` has an admin token, and {@link POLICY} limits the others. */
export type User = 'admin' | 'viewer' | 'clerk' | 'leaver';

const POLICY = `
rules:
  - { who: ['token:viewer', 'token:leaver'], read: ['*'], admin: ['list*', stats, describeCluster] }
  - { who: ['token:clerk'], read: [orders], manage: [orders, 'type:refund-*'] }
`;

/** The namespaces for single tests. */
export const NAMESPACES = Array.from({ length: 150 }, (_, index) => `team-${index}`);

/** The static token of a user. */
export function tokenOf(user: User, namespace: string): string {
  return `the-secret-of-${user}-in-${namespace}`;
}

/** Writes the policy and the tokens of all users but `revoked`, and returns the section `auth` of a configuration. */
export function writeUsers(dir: string, revoked?: User): Record<string, string> {
  const write = (name: string, text: string): string => {
    writeFileSync(join(dir, name), text);
    return join(dir, name);
  };
  const lines = (...users: User[]): string =>
    users
      .filter((user) => user !== revoked)
      .flatMap((user) => [
        `${tokenOf(user, 'default')} ${user}`,
        ...NAMESPACES.map((namespace) => `${tokenOf(user, namespace)} ${user} namespace=${namespace}`),
      ])
      .join('\n');
  return {
    policyFile: write('policy.yaml', POLICY),
    adminTokensFile: write('admins', lines('admin')),
    tokensFile: write('tokens', lines('viewer', 'clerk', 'leaver')),
  };
}
