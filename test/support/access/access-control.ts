import { Audit } from '../../../src/auth/audit.ts';
import type { AuthenticatorOptions } from '../../../src/auth/authenticator.ts';
import { Authenticator } from '../../../src/auth/authenticator.ts';
import { AccessControl } from '../../../src/auth/access-control.ts';
import { listedTokens } from '../../../src/auth/tokens.ts';
import { Metrics } from '../../../src/obs/metrics.ts';
import type { Logger } from '../../../src/std/logger.ts';
import { silent } from '../../../src/std/logger.ts';
import { systemClock } from '../../../src/std/system.ts';
import type { Policy } from '../../../src/auth/policy/policy.ts';

/** The settings of a test's {@link Authenticator}. */
export interface AuthenticatorSettings {
  readonly tokens?: readonly string[];
  readonly adminTokens?: readonly string[];
  readonly issuers?: AuthenticatorOptions['issuers'];
  readonly certificates?: AuthenticatorOptions['certificates'];
  readonly insecure?: boolean;
}

/** An authenticator with these settings. */
export function authenticatorOf(settings: AuthenticatorSettings): Authenticator {
  const { tokens = [], adminTokens = [], issuers = [], certificates = 'none', insecure = false } = settings;
  const agents = [listedTokens(tokens, 'agent')];
  const admins = [listedTokens(adminTokens, 'admin')];
  return new Authenticator({
    tokens: () => agents,
    adminTokens: () => admins,
    issuers,
    certificates,
    insecure,
    clock: systemClock,
  });
}

/** Access control with these settings and a policy. */
export function accessControlOf(
  settings: AuthenticatorSettings,
  policy?: Policy,
  logger: Logger = silent,
): AccessControl {
  const metrics = new Metrics({ clock: systemClock, taskTypes: 1 });
  return new AccessControl({
    authenticator: authenticatorOf(settings),
    audit: new Audit(logger, metrics, systemClock),
    policy: () => policy,
  });
}
