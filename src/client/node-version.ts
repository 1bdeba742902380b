import { HubError } from '../std/errors.ts';

/** The oldest supported major version of Node, as in `engines` of package.json. */
const OLDEST = 24;

/** Refuses a Node that lacks functions which the SDK uses. @throws HubError `precondition`. */
export function checkNodeVersion(version: string): void {
  if (Number.parseInt(version, 10) < OLDEST)
    throw new HubError('precondition', `AgentHub needs Node ${OLDEST} or newer, and this is ${version}`);
}
