import type { Clock, Timer } from '../../std/clock.ts';
import { toHubError } from '../../std/errors.ts';
import type { Logger } from '../../std/logger.ts';
import type { TlsContents, TlsFiles, TlsMaterial } from './certificates.ts';
import { checkTls, readTlsFiles, remainingAuthorities } from './certificates.ts';

/** Whether client certificates are required or optional. */
export type ClientCertificates = 'require' | 'request';

/** Provides the certificates of a server. */
export interface TlsSource {
  readonly current: TlsMaterial;
  /** Ignored if no client CA is configured. */
  readonly clientCertificates: ClientCertificates;
  /** Calls `changed` whenever new connections should use other certificates. */
  watch(changed: (material: TlsMaterial) => void): void;
}

/** The dependencies of a {@link CertificateReloader}. */
export interface CertificateReloaderOptions {
  readonly files: TlsFiles;
  readonly clientCertificates: ClientCertificates;
  /** How often to check the files, in milliseconds. */
  readonly reloadMs: number;
  readonly clock: Clock;
  readonly logger: Logger;
  /** Called after every change of the files, with the outcome. */
  readonly counted: (result: 'reloaded' | 'refused') => void;
}

/**
 * Reloads certificate files that are replaced while the server runs, as cert-manager and the kubelet do.
 *
 * The files are polled instead of watched, because polling also works with renamed files, swapped symlinks and network
 * file systems. Invalid files may be half written, so they are rejected and logged only if they are unchanged at the
 * next check. The previous certificates stay in use, except client CAs that are gone from their file. Rejected files are
 * retried at each check, because their validity may start later.
 */
export class CertificateReloader implements TlsSource {
  readonly clientCertificates: ClientCertificates;
  private readonly options: CertificateReloaderOptions;
  private readonly listeners: ((material: TlsMaterial) => void)[] = [];
  private material: TlsMaterial;
  /** The contents at the last check, and the outcome of that check. */
  private seen: TlsContents;
  private outcome: 'used' | 'unconfirmed' | 'refused' = 'used';
  private timer: Timer | undefined;

  /** @throws HubError `invalid` as {@link checkTls} does. */
  constructor(options: CertificateReloaderOptions) {
    const { files, clock, clientCertificates } = options;
    this.options = options;
    this.clientCertificates = clientCertificates;
    this.seen = readTlsFiles(files);
    this.material = checkTls(files, this.seen, clock.now());
  }

  get current(): TlsMaterial {
    return this.material;
  }

  /** The time until the current certificate expires, in seconds. Negative if it has expired. */
  get remainingSeconds(): number {
    return (this.material.expiresAt - this.options.clock.now()) / 1000;
  }

  watch(changed: (material: TlsMaterial) => void): void {
    this.listeners.push(changed);
  }

  /** Starts checking the files. */
  start(): void {
    this.scheduleCheck();
  }

  /** Stops checking the files. */
  stop(): void {
    this.timer?.cancel();
    this.timer = undefined;
  }

  private scheduleCheck(): void {
    this.timer = this.options.clock.after(this.options.reloadMs, () => {
      this.check();
      this.scheduleCheck();
    });
  }

  private check(): void {
    const { files, clock, logger, counted } = this.options;
    const contents = readTlsFiles(files);
    const same = sameContents(contents, this.seen);
    if (same && this.outcome === 'used') return;
    this.seen = contents;
    try {
      this.use(checkTls(files, contents, clock.now()));
      this.outcome = 'used';
    } catch (error) {
      const previous = this.outcome;
      this.outcome = same ? 'refused' : 'unconfirmed';
      if (!same || previous === 'refused') return;
      const { message, field } = toHubError(error);
      logger.error(
        { field },
        `rejected the new certificates; the previous ones stay in use, except removed client CAs: ${message}`,
      );
      counted('refused');
      this.dropRemovedAuthorities(contents);
    }
  }

  private dropRemovedAuthorities(contents: TlsContents): void {
    const accepted = this.material.clientCa;
    if (accepted === null || contents.clientCa === null) return;
    const clientCa = remainingAuthorities(accepted, contents.clientCa);
    if (clientCa !== accepted) this.apply({ ...this.material, clientCa });
  }

  private apply(material: TlsMaterial): void {
    this.material = material;
    for (const changed of this.listeners) changed(material);
  }

  private use(material: TlsMaterial): void {
    const { clock, logger, counted } = this.options;
    const { cert, key, clientCa } = this.material;
    const unchanged =
      material.cert.equals(cert) &&
      material.key.equals(key) &&
      (material.clientCa ?? Buffer.alloc(0)).equals(clientCa ?? Buffer.alloc(0));
    // For example, a broken file was replaced by the previous one.
    if (unchanged) return;
    this.apply(material);
    const days = Math.floor((material.expiresAt - clock.now()) / 86_400_000);
    logger.info({ expires: new Date(material.expiresAt).toISOString(), days }, 'loaded new certificates');
    counted('reloaded');
  }
}

function sameContents(one: TlsContents, other: TlsContents): boolean {
  return (
    sameContent(one.cert, other.cert) &&
    sameContent(one.key, other.key) &&
    sameContent(one.clientCa, other.clientCa)
  );
}

function sameContent(one: Buffer | Error | null, other: Buffer | Error | null): boolean {
  if (one instanceof Error || other instanceof Error) {
    return one instanceof Error && other instanceof Error && one.message === other.message;
  }
  return one === null || other === null ? one === other : one.equals(other);
}
