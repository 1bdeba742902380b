import { duration, flag, text, texts } from '../kinds.ts';
import { path, urlOrPath } from '../paths.ts';
import { HOUR, key, optional, section } from './builders.ts';

/** The configuration keys `serviceAccounts.*`. */
export function serviceAccountsSection() {
  return section('Agents in Kubernetes that authenticate with the token of their service account.', {
    issuer: optional(
      text,
      'Issuer of the tokens, as in `kubectl get --raw /.well-known/openid-configuration`. Without it they are not accepted. Without a policy or `namespaced`, only the Kubernetes namespace of the broker is admitted.',
    ),
    audience: key(texts, 'agenthub', 'Accepted audiences, one of which pods must request.'),
    namespaced: key(
      flag,
      'false',
      'Whether the Kubernetes namespace of an agent is also its namespace here. `default` is the default one.',
    ),
    jwks: optional(
      urlOrPath,
      'JWKS of the issuer: a URL or a file. Default: the API server of the cluster that the broker runs in.',
    ),
    caFile: optional(path, 'CA certificates that verify the `jwks` URL, PEM.'),
    clockSkewMs: key(
      duration(0, HOUR),
      '30s',
      'Tolerated difference between the clocks of API server and broker.',
    ),
  });
}
