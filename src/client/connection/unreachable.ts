import { HubError } from '../../std/errors.ts';

/** Patterns of grpc-js connection errors, and their explanations. */
const EXPLANATIONS: readonly (readonly [sign: RegExp, meaning: string])[] = [
  // grpc-js gives no reason if its HTTP proxy fails.
  [
    /Last error: undefined/,
    'the proxy in grpc_proxy, https_proxy or http_proxy did not connect to it; to connect directly, add the host to no_proxy',
  ],
  [/ECONNREFUSED/, 'connection refused; `agenthub serve` starts one'],
  [/Name resolution failed/, 'DNS lookup failed'],
  [
    /did not answer in time|Deadline exceeded/,
    'the connection timed out; the broker may be stopped or overloaded',
  ],
  [
    /^Connection dropped|ECONNRESET/,
    'the connection was reset; the broker may have crashed, or refused the client certificate',
  ],
  [/wrong version number/, 'the server does not use TLS'],
  [
    /self.signed.cert|unable.to.(verify|get.(local.|issuer))/i,
    'its certificate is signed by an untrusted CA; pass that CA with --ca-file, or tls.ca in the SDK',
  ],
  [
    /alert certificate required/,
    'it requires a client certificate; pass one with --cert-file and --key-file, or tls.cert and tls.key in the SDK',
  ],
  [
    /Protocol error|Last error: Failed to connect/,
    'the gRPC handshake failed; the server may require TLS, not trust the client certificate, or be the HTTP port',
  ],
];

/**
 * Translates a connection failure into a readable error. `why` comes from gRPC or from the broker. A refusal by the
 * broker keeps its code.
 */
export function unreachable(address: string, why: HubError): HubError {
  const { code, message, field, limit, retryAfterMs } = why;
  // The error is about an option, not about the broker.
  if (field !== undefined) return why;
  if (limit !== undefined || retryAfterMs !== undefined) {
    const text = message.replace(/^this broker /, `the broker at ${address} `);
    return new HubError(code, text, { limit, retryAfterMs, cause: why });
  }
  const [, meaning] = EXPLANATIONS.find(([sign]) => sign.test(message)) ?? [];
  // For TLS errors, for example, the innermost message is the useful one.
  const inner = /Last error: (?:Error(?: \[\w+\])?: )?(.*?)[.:\s]*Resolution note: /s.exec(message)?.[1];
  const text =
    meaning ?? inner ?? `${message}; is a broker running at that address? \`agenthub serve\` starts one`;
  return new HubError('unavailable', `no broker at ${address}: ${text}`, { cause: why });
}

/** Explains why a connection was lost. Errors that grpc-js gives for an unreachable `address` are translated. */
export function explained(address: string, why: HubError): HubError {
  const isUnreached = /^(No connection established|Name resolution failed)/.test(why.message);
  return isUnreached ? unreachable(address, why) : why;
}
