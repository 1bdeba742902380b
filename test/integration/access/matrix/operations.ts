import type { Operation } from './operation.ts';
import { A2A } from './operations/a2a.ts';
import { BROKER } from './operations/broker.ts';
import { GO_SERVICES } from './operations/go-services.ts';
import { HTTP, OPERATIONAL } from './operations/http.ts';
import { MCP } from './operations/mcp.ts';
import { SERVICES } from './operations/services.ts';
import { SESSIONS } from './operations/sessions.ts';

/** All rows, in the order in which they run. Those that read come first, while the lists are short. */
export const OPERATIONS: readonly Operation[] = [
  ...[BROKER, HTTP, A2A, MCP, SERVICES, SESSIONS, GO_SERVICES]
    .flat()
    .toSorted((a, b) => addsTasks(a) - addsTasks(b)),
  ...OPERATIONAL,
];

/** The name of a row. */
export function titleOf({ protocol, name, variant }: Operation): string {
  return `${protocol} ${name}${variant ? ` (${variant})` : ''}`;
}

function addsTasks({ follows, changes, toAgent, leases }: Operation): number {
  return follows || changes || toAgent || leases ? 1 : 0;
}

/** The cases of `test.each`. */
export function titled(operations: readonly Operation[]): [string, Operation][] {
  return operations.map((operation) => [titleOf(operation), operation]);
}
