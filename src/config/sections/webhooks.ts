import { isIP } from 'node:net';
import { OriginPattern } from '../../std/origin-pattern.ts';
import type { Kind } from '../kinds.ts';
import { count, duration, itemsOf } from '../kinds.ts';
import { path } from '../paths.ts';
import { HOUR, key, optional, SECOND, section } from './builders.ts';

/** The configuration keys `webhooks.*`. */
export function webhooksSection() {
  return section('Callbacks of the HTTP API, and push notifications of A2A.', {
    allow: key(
      originPatterns,
      '',
      'Origins that webhooks may be sent to. Webhooks are off while the list is empty.',
    ),
    allowNetworks: key(
      networks,
      '',
      'Private networks in which the addresses of these origins may be. Default: only public addresses, and those that `allow` names.',
    ),
    secrets: key(
      webhookSecrets,
      '',
      'Secrets that sign each request. Webhooks need one, and two during a rotation.',
    ),
    secretsFile: optional(path, 'File with further secrets, one per line. Reloaded when it changes.'),
    timeoutMs: key(
      duration(100, 60 * SECOND),
      '10s',
      'Time for one request, from the DNS lookup to the status of the response.',
    ),
    maxAttempts: key(
      count(1, 1000),
      '20',
      'Failed requests in a row after which a webhook becomes a dead letter.',
    ),
    backoffMs: key(
      duration(1, HOUR),
      '5s',
      'Delay before the second request. It doubles with each further one, up to an hour.',
    ),
    concurrency: key(count(8, 10_000), '1000', 'Webhooks that one broker works on at a time.'),
    maxPerTask: key(count(1, 50), '10', 'Push configurations of one A2A task.'),
    maxPerNamespace: key(count(1, 1_000_000), '100000', 'Unfinished webhooks of one namespace.'),
  }).superRefine(({ allow, secrets, secretsFile }, check) => {
    if (allow.length === 0 || secrets.length > 0 || secretsFile !== undefined) return;
    const message = `needs a signing secret: set webhooks.secrets or webhooks.secretsFile (${webhookSecrets.hint})`;
    check.addIssue({ code: 'custom', path: ['allow'], message });
  });
}

/** Signing secrets, in the format of Standard Webhooks. */
export const webhookSecrets: Kind<readonly string[]> = {
  secret: true,
  accepts: 'secrets, each `whsec_` and 24 to 64 bytes in base64',
  hint: 'generate one with: echo whsec_$(openssl rand -base64 32)',
  parse: (input) => itemsIf(input, isSecret),
  format: (list) => (list.length === 0 ? '' : `(${list.length} hidden)`),
};

const originPatterns: Kind<readonly string[]> = {
  secret: false,
  accepts: 'HTTP origins, without a path',
  hint: 'comma-separated, such as `https://hooks.example.org`, `https://*.example.org` or `http://127.0.0.1:*`',
  parse: (input) => itemsIf(input, (item) => OriginPattern.parse(item) !== undefined),
  format: (list) => list.join(', '),
};

const networks: Kind<readonly string[]> = {
  secret: false,
  accepts: 'networks in CIDR notation',
  hint: 'comma-separated, such as 10.96.0.0/12 or fd00::/8',
  parse: (input) => itemsIf(input, isNetwork),
  format: (list) => list.join(', '),
};

function itemsIf(input: unknown, isValid: (item: string) => boolean): readonly string[] | undefined {
  const items = itemsOf(input);
  return items?.every(isValid) ? items : undefined;
}

function isSecret(item: string): boolean {
  const bytes = Buffer.from(/^whsec_([A-Za-z\d+/]+={0,2})$/.exec(item)?.[1] ?? '', 'base64').length;
  return bytes >= 24 && bytes <= 64;
}

function isNetwork(item: string): boolean {
  const [, address = '', bits] = /^([\da-f.:]+)\/(\d{1,3})$/i.exec(item) ?? [];
  const family = isIP(address);
  return family !== 0 && Number(bits) <= (family === 4 ? 32 : 128);
}
