import type { Config } from '../config/schema.ts';
import { hasAgentCredentials, hasCredentials } from './configured.ts';

/** Warnings about the settings that explicitly admit callers without credentials. A broker logs them at start. */
export function accessWarnings(config: Config): readonly string[] {
  const { insecure, auth, http } = config;
  if (insecure && !hasAgentCredentials(config)) {
    const permissions =
      auth.policyFile === undefined
        ? 'may publish, read and cancel all tasks'
        : 'has the permissions of "anonymous"';
    return [
      `insecure is set: whoever reaches the broker ${permissions} without credentials; unless the network is trusted, set auth.tokensFile`,
    ];
  }
  if (hasCredentials(config) || http.corsOrigins.length === 0 || http.api === 'off') return [];
  return [
    `the pages of http.corsOrigins (${http.corsOrigins.join(', ')}) are local callers in a browser on this machine; unless you trust them, set auth.tokensFile`,
  ];
}
