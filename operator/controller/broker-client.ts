import http from 'node:http';
import https from 'node:https';
import type { PlacementRules } from '../../src/core/placement/rules.ts';
import type { ErrorCode } from '../../src/std/errors.ts';
import { HubError, toHubError } from '../../src/std/errors.ts';
import { readCapacity } from '../../src/wire/documents/capacity.ts';
import type { Capacity } from '../../src/wire/documents/capacity.ts';
import { readPlacementDocument } from '../../src/wire/documents/placement-document.ts';
import type { PlacementDocument } from '../../src/wire/documents/placement-document.ts';
import type { DrainReport } from '../plan/pod-view.ts';

/** The address of a broker, and how to call it. */
export interface PodAddress {
  readonly ip: string;
  readonly port: number;
  /** An administrator's bearer token. */
  readonly token: string | undefined;
  /** If set, HTTPS is used. */
  readonly tls?: { readonly ca: string | undefined; readonly serverName: string } | undefined;
}

/** Calls the HTTP API of broker pods. Every failure is a HubError. */
export interface BrokerClient {
  capacity(pod: PodAddress, signal: AbortSignal): Promise<Capacity>;
  /** Returns why the broker accepts no tasks although it runs; undefined if it knows no reason. */
  impairment(pod: PodAddress, signal: AbortSignal): Promise<string | undefined>;
  /** Returns the progress of the broker's drain. */
  drainStatus(pod: PodAddress, signal: AbortSignal): Promise<DrainReport>;
  /** Starts a drain, unless one is in progress. */
  drain(pod: PodAddress, signal: AbortSignal): Promise<DrainReport>;
  /** Cancels a drain, if there is one. */
  undrain(pod: PodAddress, signal: AbortSignal): Promise<DrainReport>;
  /** Returns the broker's view of pools and placement. */
  placement(pod: PodAddress, signal: AbortSignal): Promise<PlacementDocument>;
  /**
   * Replaces the placement rules if their version matches. Fails with `aborted` if the broker has a later version, and
   * with `invalid` if it rejects the rules.
   */
  place(pod: PodAddress, rules: PlacementRules, signal: AbortSignal): Promise<PlacementDocument>;
}

const TIMEOUT_MS = 3000;
const MAX_BODY_BYTES = 4 * 2 ** 20;

/** {@link BrokerClient} over HTTP. */
export class HttpBrokerClient implements BrokerClient {
  readonly #timeoutMs: number;

  constructor({ timeoutMs = TIMEOUT_MS }: { readonly timeoutMs?: number } = {}) {
    this.#timeoutMs = timeoutMs;
  }

  async capacity(pod: PodAddress, signal: AbortSignal): Promise<Capacity> {
    return readCapacity(await this.#call('GET', '/capacity', pod, signal));
  }

  async impairment(pod: PodAddress, signal: AbortSignal): Promise<string | undefined> {
    return readImpairment(await this.#call('GET', '/healthz', pod, signal));
  }

  async drainStatus(pod: PodAddress, signal: AbortSignal): Promise<DrainReport> {
    return readDrain(await this.#call('GET', '/drain', pod, signal));
  }

  async drain(pod: PodAddress, signal: AbortSignal): Promise<DrainReport> {
    return readDrain(await this.#call('POST', '/drain', pod, signal));
  }

  async undrain(pod: PodAddress, signal: AbortSignal): Promise<DrainReport> {
    return readDrain(await this.#call('DELETE', '/drain', pod, signal));
  }

  async placement(pod: PodAddress, signal: AbortSignal): Promise<PlacementDocument> {
    return readPlacementDocument(await this.#call('GET', '/placement', pod, signal));
  }

  async place(pod: PodAddress, rules: PlacementRules, signal: AbortSignal): Promise<PlacementDocument> {
    return readPlacementDocument(await this.#call('PUT', '/placement', pod, signal, JSON.stringify(rules)));
  }

  #call(
    method: string,
    path: string,
    { ip, port, token, tls }: PodAddress,
    signal: AbortSignal,
    body?: string,
  ): Promise<string> {
    const what = `${method} ${path}`;
    const timeout = AbortSignal.timeout(this.#timeoutMs);
    const options = {
      method,
      host: ip,
      port,
      path,
      // Brokers are called every few seconds at most, so a new connection for each call is cheaper than keeping them
      // open.
      agent: false as const,
      signal: AbortSignal.any([signal, timeout]),
      headers: token === undefined ? {} : { authorization: `Bearer ${token}` },
    };
    return new Promise((resolve, reject) => {
      const fail = (error: unknown): void => {
        const timeoutMessage = `no response within ${this.#timeoutMs / 1000} s`;
        const reason = timeout.aborted ? timeoutMessage : toHubError(error).message;
        reject(new HubError('unavailable', `${what}: ${reason}`, { cause: error }));
      };
      const receive = (response: http.IncomingMessage): void => {
        let text = '';
        response.setEncoding('utf8');
        response.on('error', fail);
        response.on('data', (part: string) => {
          text += part;
          if (text.length > MAX_BODY_BYTES) response.destroy(new Error('the response is too large'));
        });
        response.on('end', () => {
          const { statusCode = 0 } = response;
          if (statusCode >= 200 && statusCode < 300) resolve(text);
          else reject(responseError(what, statusCode, text));
        });
      };
      const request =
        tls === undefined
          ? http.request(options, receive)
          : https.request(
              {
                ...options,
                servername: tls.serverName,
                ...(tls.ca === undefined ? {} : { ca: tls.ca }),
                // If the Secret has no CA, the certificate itself is trusted.
                allowPartialTrustChain: true,
                // The pod is called by IP address, so only the certificate chain is verified, against the Secret.
                checkServerIdentity: () => undefined,
              },
              receive,
            );
      request.on('error', fail);
      request.end(body);
    });
  }
}

const CODES: Readonly<Partial<Record<number, ErrorCode>>> = {
  400: 'invalid',
  401: 'unauthenticated',
  403: 'permission',
  409: 'aborted',
  413: 'invalid',
};

function responseError(what: string, status: number, text: string): HubError {
  let reason = text.slice(0, 200);
  try {
    reason = (JSON.parse(text) as { error?: { message?: string } }).error?.message ?? reason;
  } catch {
    // The response is not from a broker.
  }
  return new HubError(CODES[status] ?? 'unavailable', `${what}: HTTP ${status}: ${reason}`);
}

function readDrain(text: string): DrainReport {
  const value = JSON.parse(text) as Partial<DrainReport>;
  const { state, sessions, activeTasks, registered } = value;
  if (state !== 'serving' && state !== 'draining' && state !== 'drained') {
    throw new HubError('invalid', 'GET /drain: the response has no known state');
  }
  return { state, sessions: Number(sessions ?? 0), activeTasks: Number(activeTasks ?? 0), registered };
}

/** A broker without NATS stays ready. It then says `ready, but <reason>` in the check `accepting` of each process. */
function readImpairment(text: string): string | undefined {
  const { checks = [] } = JSON.parse(text) as { checks?: readonly { name: string; message?: string }[] };
  return checks
    .filter(({ name }) => name.startsWith('accepting'))
    .flatMap(({ message = '' }) => /, but (.+)/.exec(message)?.[1] ?? [])[0];
}
