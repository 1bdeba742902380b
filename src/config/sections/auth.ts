import { oneOf, tokens } from '../kinds.ts';
import { path } from '../paths.ts';
import { groups } from '../names.ts';
import { key, optional, section } from './builders.ts';

/** The configuration keys `auth.*`. */
export function authSection() {
  return section('Authentication and authorization. By default only clients on this machine may connect.', {
    tokens: key(tokens, '', 'Bearer tokens of agents.'),
    tokensFile: optional(
      path,
      'File with more agent tokens, one per line: the token or its `sha256:` hash, then optionally a name and groups. Reloaded when it changes.',
    ),
    adminTokens: key(tokens, '', 'Bearer tokens of administrators.'),
    adminTokensFile: optional(
      path,
      'File with more administrator tokens, in the format of `auth.tokensFile`.',
    ),
    localGroups: optional(
      groups,
      'Groups of all callers of a broker without credentials, so that a developer can answer as a clerk.',
    ),
    certificates: key(
      oneOf('none', 'cn', 'dns', 'uri'),
      'none',
      'Which part of a client certificate (`tls.clientCaFile`) names the principal: the common name, or the first subject alternative name (SAN) of that type.',
    ),
    policyFile: optional(
      path,
      'File with the authorization policy. Without one, agents may do everything except administer. Reloaded when it changes.',
    ),
    namespacesFile: optional(
      path,
      'File with namespaces: their members, limits and weights. Reloaded when it changes.',
    ),
  });
}
