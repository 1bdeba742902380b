import { HubError } from '../../std/errors.ts';

/** The oldest supported major version of Node, as in `engines` of package.json. */
const MIN_NODE_MAJOR = 24;

/** Refuses a Node that lacks functions which the SDK uses. @throws HubError `precondition`. */
export function checkNodeVersion(version: string): void {
  if (Number.parseInt(version, 10) < MIN_NODE_MAJOR)
    throw new HubError(
      'precondition',
      `AgentHub needs Node ${MIN_NODE_MAJOR} or newer, and this is ${version}`,
    );
}
