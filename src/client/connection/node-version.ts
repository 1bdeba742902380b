import { HubError } from '../../std/errors.ts';

/**
 * Refuses a Node outside `engines` of packages/client/package.json. Before 22.16, and in 23, the garbage collector removes
 * the timeout from a signal of `AbortSignal.any`.
 *
 * @throws HubError `precondition`.
 */
export function checkNodeVersion(version: string): void {
  const [major = 0, minor = 0] = version.split('.').map(Number);
  if (major >= 24 || (major === 22 && minor >= 16)) return;
  throw new HubError(
    'precondition',
    `AgentHub needs Node 22.16 or a later 22, or Node 24 or newer, and this is ${version}`,
  );
}
