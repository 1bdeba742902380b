import { readFileSync } from 'node:fs';
import { getCACertificates } from 'node:tls';
import { S3, S3ServiceException } from '@aws-sdk/client-s3';
import { loadConfig, NODE_REGION_CONFIG_FILE_OPTIONS, NODE_REGION_CONFIG_OPTIONS } from '@smithy/core/config';
import { HubError } from '../../../std/errors.ts';
import type { Terminal } from '../../terminal.ts';
import { s3Error } from './errors.ts';

/** How often a request is sent before it fails. */
export const MAX_ATTEMPTS = 5;
const DEFAULT_REGION = 'us-east-1';
const CONNECT_MS = 10_000;
/** How long a connection may be silent, in milliseconds. */
const SILENCE_MS = 60_000;

/** The bucket and the key of an `s3://` URL. As in other S3 tools, the key is not percent-encoded. */
export function objectAt(url: string): { readonly Bucket: string; readonly Key: string } {
  const [Bucket = '', ...key] = url.slice('s3://'.length).split('/');
  return { Bucket, Key: key.join('/') };
}

/** An S3 client with the settings of the standard `AWS_*` variables. The SDK finds the credentials itself. */
export class S3Connection {
  readonly client: S3;
  readonly #signal: AbortSignal;
  /** Undefined if a variable names the region, or if the server has refused that of the profile. */
  #profileRegion: (() => Promise<string>) | undefined;
  #hasSucceeded = false;

  constructor(env: Terminal['env'], url: string, virtualHosts: boolean, signal: AbortSignal) {
    const first = (...names: string[]): string | undefined => names.map((name) => env[name]).find(Boolean);
    const endpoint = first('AWS_ENDPOINT_URL_S3', 'AWS_ENDPOINT_URL');
    if (endpoint !== undefined) checkEndpoint(endpoint, objectAt(url).Bucket);
    checkWhiteSpace(env);
    const caFile = first('AWS_CA_BUNDLE');
    const region = first('AWS_REGION', 'AWS_DEFAULT_REGION');
    this.#profileRegion = region === undefined ? regionOfProfile() : undefined;
    this.#signal = signal;
    this.client = new S3({
      ...(endpoint === undefined ? {} : { endpoint, forcePathStyle: !virtualHosts }),
      region: region ?? (async () => (await this.#profileRegion?.()) ?? DEFAULT_REGION),
      followRegionRedirects: true,
      maxAttempts: MAX_ATTEMPTS,
      // Not all servers know the SDK's default checksums. Uploads have Content-MD5, and backups have their own checksums.
      requestChecksumCalculation: 'WHEN_REQUIRED',
      responseChecksumValidation: 'WHEN_REQUIRED',
      requestHandler: {
        connectionTimeout: CONNECT_MS,
        socketTimeout: SILENCE_MS,
        httpsAgent:
          caFile === undefined ? {} : { ca: [...getCACertificates(), readFileSync(caFile, 'utf8')] },
      },
    });
  }

  /** Sends requests. Rejects with a `HubError` whose message begins with `what`. */
  async call<T>(
    what: string,
    send: (client: S3, options: { abortSignal: AbortSignal }) => Promise<T>,
  ): Promise<T> {
    try {
      const result = await send(this.client, { abortSignal: this.#signal });
      this.#hasSucceeded = true;
      return result;
    } catch (cause) {
      if (this.#signal.aborted) throw new HubError('cancelled', `${what}: interrupted by a signal`);
      if (!(await this.#mayHaveRefusedRegion(cause))) throw s3Error(cause, what);
      this.#profileRegion = undefined;
      return this.call(what, send);
    }
  }

  /** A profile's region may be meant for AWS, while the endpoint is another server. The error codes of such servers differ. */
  async #mayHaveRefusedRegion(cause: unknown): Promise<boolean> {
    if (this.#hasSucceeded || !this.#profileRegion || !(cause instanceof S3ServiceException)) return false;
    return cause.$metadata.httpStatusCode === 400 && (await this.#profileRegion()) !== DEFAULT_REGION;
  }
}

/** The SDK's own default would ask the machine's metadata service, and then fail. */
function regionOfProfile(): () => Promise<string> {
  return loadConfig(
    { ...NODE_REGION_CONFIG_OPTIONS, default: DEFAULT_REGION },
    NODE_REGION_CONFIG_FILE_OPTIONS,
  );
}

/** Some servers need a path in the endpoint, so only the bucket is refused there. */
function checkEndpoint(endpoint: string, bucket: string): void {
  const url = URL.parse(endpoint);
  if (!url || !/^https?:$/.test(url.protocol))
    throw new HubError('invalid', 'the S3 endpoint must be a URL that starts with https:// or http://');
  if (url.pathname.split('/').findLast(Boolean) === bucket)
    throw new HubError('invalid', `the S3 endpoint must not name the bucket; remove /${bucket} from it`);
}

function checkWhiteSpace(env: Terminal['env']): void {
  const name =
    ['AWS_ACCESS_KEY_ID', 'AWS_SESSION_TOKEN', 'AWS_REGION', 'AWS_DEFAULT_REGION'].find((each) =>
      /[\s\p{Cc}]/u.test(env[each] ?? ''),
    ) ??
    // A secret may be a phrase with spaces.
    ['AWS_SECRET_ACCESS_KEY'].find((each) => /^\s|\s$|\p{Cc}/u.test(env[each] ?? ''));
  if (name !== undefined) throw new HubError('invalid', `${name} has white space or a line break; remove it`);
}
