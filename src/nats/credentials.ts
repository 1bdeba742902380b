import { readFile } from 'node:fs/promises';
import type { Authenticator, ConnectionOptions, NatsConnection } from 'nats';
import { connect, Events, tokenAuthenticator, usernamePasswordAuthenticator } from 'nats';
import { encode, fromSeed } from 'nkeys.js';
import type { Clock, Timer } from '../std/clock.ts';
import { HubError, toHubError } from '../std/errors.ts';
import type { Logger } from '../std/logger.ts';
import { parseNatsUrls } from '../config/nats-url.ts';
import { decodeCredentials, readCredentials } from './files.ts';

/** How a broker authenticates to NATS: set one of these methods. Files are reloaded when they change. */
export interface NatsAuthOptions {
  /** Credentials in these URLs are used for all servers, unless one of the other fields gives some. */
  readonly servers?: readonly string[];
  /** A user credentials file (JWT and seed), as written by `nsc`. */
  readonly credentialsFile?: string | undefined;
  /** A file with the seed of an nkey. */
  readonly nkeyFile?: string | undefined;
  readonly token?: string | undefined;
  readonly tokenFile?: string | undefined;
  readonly user?: string | undefined;
  readonly password?: string | undefined;
  readonly userFile?: string | undefined;
  readonly passwordFile?: string | undefined;
}

/** The connection options, without the credentials. */
type DialOptions = Readonly<ConnectionOptions>;

/** Parsed credentials. */
interface Credential {
  /** The contents of their files, to detect changes. */
  readonly text: string;
  /** The user's public key or name. Empty for a token, for credentials from a URL, or without credentials. */
  readonly identity: string;
  readonly authenticator: Authenticator | undefined;
}

interface Connection {
  readonly nats: NatsConnection;
  credential: Credential;
}

/** Milliseconds between checks of the files, and between attempts to use new credentials. */
const RELOAD_INTERVAL_MS = 1000;
/** How long to wait for a connection to reconnect before renewing the next one, in milliseconds. */
const RECONNECT_TIMEOUT_MS = 10_000;

/**
 * The credentials of a broker for all of its connections to NATS.
 *
 * When the files change, the new credentials are first tried on a separate connection, repeatedly until NATS accepts
 * them. Then all connections reconnect with them, one after the other. A rotation must keep the old credentials valid
 * until then.
 */
export class NatsCredentials {
  private readonly options: NatsAuthOptions;
  private readonly files: readonly (readonly [field: string, path: string])[];
  private readonly connections: Connection[] = [];
  /** The last credentials that NATS accepted. */
  private accepted: Credential;
  /** The credentials that are in the files now. */
  private latest: Credential;
  private dial: DialOptions | undefined;
  private clock: Clock | undefined;
  private timer: Timer | undefined;
  private lastError = '';
  private closed = false;

  /** @throws HubError `invalid` if a file can't be read or does not contain what it should, or a URL is wrong. */
  constructor(options: NatsAuthOptions) {
    this.options = options;
    const fields = ['credentialsFile', 'nkeyFile', 'tokenFile', 'userFile', 'passwordFile'] as const;
    this.files = fields.flatMap((field) => {
      const path = options[field];
      return path === undefined ? [] : [[field, path] as const];
    });
    this.latest = credentialOf(
      options,
      this.files.map(([field, path]) => [field, readCredentials(field, path)] as const),
    );
    this.accepted = this.latest;
  }

  /** Starts checking the files for changes. */
  watch(clock: Clock, logger: Logger): void {
    if (this.files.length === 0 || this.closed) return;
    this.clock = clock;
    this.timer = clock.after(RELOAD_INTERVAL_MS, () => {
      void this.reload(logger).finally(() => this.watch(clock, logger));
    });
  }

  /** Stops checking the files. */
  close(): void {
    this.closed = true;
    this.timer?.cancel();
  }

  /**
   * The identity that all connections are logged in with. `undefined` while they differ, or if the credentials have no
   * name. The operator waits for it before it revokes old credentials.
   */
  get identity(): string | undefined {
    const identities = new Set(this.connections.map(({ credential }) => credential.identity));
    const [identity] = identities;
    return identities.size === 1 && identity !== '' ? identity : undefined;
  }

  /** Opens a connection with the current credentials. It is renewed when they change. */
  async connect(dial: DialOptions): Promise<NatsConnection> {
    this.dial = dial;
    let credential = this.accepted;
    let tries = 0;
    const authenticator: Authenticator = (nonce) => {
      // During a rotation, a server may know only the old or only the new credentials.
      credential = tries++ % 2 === 0 ? this.accepted : this.latest;
      return credential.authenticator?.(nonce);
    };
    const nats = await connect({ ...dial, ...(credential.authenticator && { authenticator }) });
    const connection = { nats, credential };
    this.connections.push(connection);
    void (async () => {
      for await (const { type } of nats.status()) {
        if (type !== Events.Reconnect) continue;
        connection.credential = credential;
        tries = 0;
      }
    })();
    tries = 0;
    void nats.closed().then(() => this.connections.splice(this.connections.indexOf(connection), 1));
    return nats;
  }

  /** Opens a connection that is neither restored nor renewed, and that {@link identity} ignores. */
  connectOnce(dial: DialOptions): Promise<NatsConnection> {
    return connectOnce(dial, this.accepted);
  }

  private async reload(logger: Logger): Promise<void> {
    try {
      const contents = await Promise.all(
        this.files.map(async ([field, path]) => ({ field, path, bytes: await readFile(path) })),
      ).catch(() => undefined);
      // The files are being replaced, or have been removed: keep the last credentials.
      if (contents === undefined) return;
      const texts = contents.map(
        ({ field, path, bytes }) => [field, decodeCredentials(field, path, bytes)] as const,
      );
      if (JSON.stringify(texts) !== this.latest.text) {
        this.latest = credentialOf(this.options, texts);
        this.lastError = '';
      }
      if (this.latest.text === this.accepted.text || this.dial === undefined) return;
      await this.rotate(this.latest, this.dial, logger);
    } catch (error) {
      const { message } = toHubError(error);
      if (message === this.lastError) return;
      this.lastError = message;
      logger.error(
        { error: message },
        'the changed NATS credentials are not accepted; the previous ones stay in use, and the new ones ' +
          'will be retried',
      );
    }
  }

  private async rotate(found: Credential, dial: DialOptions, logger: Logger): Promise<void> {
    const probe = await connectOnce({ ...dial, name: `${dial.name ?? ''}, new credentials` }, found);
    await probe.close();
    if (this.closed) return;
    this.accepted = found;
    for (const { nats } of [...this.connections]) await renew(nats, this.clock);
    logger.info({ user: found.identity }, 'the connections to NATS have new credentials');
  }
}

function connectOnce(dial: DialOptions, { authenticator }: Credential): Promise<NatsConnection> {
  return connect({ ...dial, reconnect: false, ...(authenticator && { authenticator }) });
}

/** Reconnects, after flushing what has been published. */
async function renew(nats: NatsConnection, clock: Clock | undefined): Promise<void> {
  if (nats.isClosed()) return;
  const { promise, resolve } = Promise.withResolvers<void>();
  const status = nats.status();
  void (async () => {
    for await (const { type } of status) if (type === Events.Reconnect) break;
    resolve();
  })();
  const timeout = clock?.after(RECONNECT_TIMEOUT_MS, resolve);
  try {
    await nats.flush();
    await nats.reconnect();
    await promise;
  } catch {
    // The connection is lost anyway, and will come back with the new credentials.
  } finally {
    timeout?.cancel();
  }
}

type Texts = readonly (readonly [field: string, text: string])[];

function credentialOf(shown: NatsAuthOptions, texts: Texts): Credential {
  const contents = new Map(texts);
  const text = JSON.stringify(texts);
  const credentials = contents.get('credentialsFile');
  if (credentials !== undefined) {
    const jwt = /^-+BEGIN NATS USER JWT-+\s+(\S+)\s+-+END/m.exec(credentials)?.[1];
    if (jwt === undefined) throw invalidContent('credentialsFile', 'user credentials, as nsc writes them,');
    return { text, ...keyOf('credentialsFile', credentials, { jwt }) };
  }
  const nkey = contents.get('nkeyFile');
  if (nkey !== undefined) return { text, ...keyOf('nkeyFile', nkey) };
  const token = contents.get('tokenFile')?.trim() ?? shown.token;
  if (token !== undefined) return { text, identity: '', authenticator: tokenAuthenticator(token) };
  const user = contents.get('userFile')?.trim() ?? shown.user;
  if (user === undefined) return { text, identity: '', authenticator: urlAuthenticator(shown.servers ?? []) };
  const password = contents.get('passwordFile') ?? shown.password ?? '';
  return { text, identity: user, authenticator: usernamePasswordAuthenticator(user, password) };
}

function urlAuthenticator(servers: readonly string[]): Authenticator | undefined {
  const [login, ...others] = parseNatsUrls(servers).logins;
  if (others.length > 0) {
    const message =
      'nats.servers: the URLs have different credentials; a broker uses the same for all servers';
    throw new HubError('invalid', message, { field: 'nats.servers' });
  }
  if (login === undefined) return undefined;
  return 'token' in login
    ? tokenAuthenticator(login.token)
    : usernamePasswordAuthenticator(login.user, login.password);
}

/** Finds a user's seed in a text that may have other lines around it, and makes an authenticator for it. */
function keyOf(
  field: string,
  text: string,
  extra: { readonly jwt?: string } = {},
): Pick<Credential, 'identity' | 'authenticator'> {
  const seed = /^\s*(SU[A-Z2-7]{56})\s*$/m.exec(text)?.[1];
  if (seed === undefined) throw invalidContent(field, 'seed of a user nkey (SU…)');
  try {
    const pair = fromSeed(Buffer.from(seed));
    const identity = pair.getPublicKey();
    // The authenticators of the nats package derive the public key again for each connection, which takes 10 ms.
    const authenticator: Authenticator = (nonce = '') => ({
      ...extra,
      nkey: identity,
      sig: encode(pair.sign(Buffer.from(nonce))),
    });
    return { identity, authenticator };
  } catch {
    throw invalidContent(field, 'valid seed');
  }
}

function invalidContent(field: string, what: string): HubError {
  const message = `nats.${field}: there is no ${what} in that file; specify the right file`;
  return new HubError('invalid', message, { field: `nats.${field}` });
}
