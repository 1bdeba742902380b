import { HubError } from '../std/errors.ts';

/** Patterns of grpc-js connection errors, and their explanations. */
const MEANINGS: readonly (readonly [sign: RegExp, meaning: string])[] = [
  [/ECONNREFUSED/, 'nothing listens there; `agenthub serve` starts one'],
  [/Name resolution failed/, 'the name has no address'],
  [
    /did not answer in time|Deadline exceeded/,
    'nothing there answers in time; it may be stopped, or overloaded',
  ],
  [
    /^Connection dropped|ECONNRESET/,
    'it has broken off the connection, as one does that dies, or does not accept the client certificate',
  ],
  [/wrong version number/, 'what listens there speaks no TLS'],
  [
    /self.signed.cert|unable.to.(verify|get.(local.|issuer))/i,
    'its certificate is of an authority that is not trusted here; name that one: --ca-file, in a program tls.ca',
  ],
  [
    /alert certificate required/,
    'it asks for a client certificate; show one: --cert-file and --key-file, in a program tls.cert and tls.key',
  ],
  [
    /Protocol error|Last error: Failed to connect/,
    'what listens there speaks no gRPC with us; it may want TLS, not trust the client certificate, or be the HTTP port',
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
    const said = message.replace(/^this broker /, `the broker at ${address} `);
    return new HubError(code, said, { limit, retryAfterMs, cause: why });
  }
  const [, meaning] = MEANINGS.find(([sign]) => sign.test(message)) ?? [];
  // For TLS errors, for example, the innermost message is the useful one.
  const inner = /Last error: (?:Error(?: \[\w+\])?: )?(.*?)[.:\s]*Resolution note: /s.exec(message)?.[1];
  const said = meaning ?? inner ?? `${message}; is one running there? \`agenthub serve\` starts one`;
  return new HubError('unavailable', `no broker at ${address}: ${said}`, { cause: why });
}

/** Explains why a connection was lost. Errors that grpc-js gives for an unreachable `address` are translated. */
export function explained(address: string, why: HubError): HubError {
  const isUnreached = /^(No connection established|Name resolution failed)/.test(why.message);
  return isUnreached ? unreachable(address, why) : why;
}
