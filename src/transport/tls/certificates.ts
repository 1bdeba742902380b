import { constants, createPrivateKey, X509Certificate } from 'node:crypto';
import type { KeyObject } from 'node:crypto';
import { readFileSync } from 'node:fs';
import { createSecureContext, rootCertificates } from 'node:tls';
import type { SecureContextOptions } from 'node:tls';
import { HubError, toHubError } from '../../std/errors.ts';
import { pemIn } from '../../std/text.ts';

/** The paths of the PEM files. */
export interface TlsFiles {
  readonly certFile: string;
  readonly keyFile: string;
  readonly clientCaFile?: string | undefined;
  /** Whether every certificate of the client CAs is an agent without limits. A public CA is then refused. */
  readonly admitsAllClients?: boolean;
}

/** The contents of the files, or the errors that occurred while reading them. */
export interface TlsContents {
  readonly cert: Buffer | Error;
  readonly key: Buffer | Error;
  readonly clientCa: Buffer | Error | null;
}

/** A file, and the configuration key that names it. */
interface NamedFile {
  readonly field: string;
  readonly path: string;
}

/** The checked PEM files that a server needs for TLS. */
export interface TlsMaterial {
  /** The certificate, followed by its intermediate certificates. */
  readonly cert: Buffer;
  readonly key: Buffer;
  /** The CAs that sign client certificates. Null if client certificates are not used. */
  readonly clientCa: Buffer | null;
  /** The earliest expiry in the chain, in Unix milliseconds. */
  readonly expiresAt: number;
}

/**
 * Only TLS 1.2 suites with forward secrecy and authenticated encryption, which all TLS 1.3 suites have. See
 * https://wiki.mozilla.org/Security/Server_Side_TLS, "intermediate".
 */
const CIPHERS = [
  'TLS_AES_128_GCM_SHA256',
  'TLS_AES_256_GCM_SHA384',
  'TLS_CHACHA20_POLY1305_SHA256',
  'ECDHE-ECDSA-AES128-GCM-SHA256',
  'ECDHE-RSA-AES128-GCM-SHA256',
  'ECDHE-ECDSA-AES256-GCM-SHA384',
  'ECDHE-RSA-AES256-GCM-SHA384',
  'ECDHE-ECDSA-CHACHA20-POLY1305',
  'ECDHE-RSA-CHACHA20-POLY1305',
].join(':');

/**
 * The TLS options of a server: TLS 1.2 or later. With client certificates, no session is resumed, because a resumed
 * session keeps the certificate of its first handshake, even if that one has expired or was renewed.
 */
export function secureContext({ cert, key, clientCa }: TlsMaterial): SecureContextOptions {
  const mutual = clientCa && { ca: clientCa, secureOptions: constants.SSL_OP_NO_TICKET };
  return { cert, key, ...mutual, minVersion: 'TLSv1.2', ciphers: CIPHERS };
}

/** Reads the files without checking their contents. */
export function readTlsFiles({ certFile, keyFile, clientCaFile }: TlsFiles): TlsContents {
  return {
    cert: read(certFile),
    key: read(keyFile),
    clientCa: clientCaFile === undefined ? null : read(clientCaFile),
  };
}

/**
 * Checks that a server can use the files at the time `now`, and returns their contents.
 *
 * @throws HubError `invalid`, naming the configuration key and the file, if a file can't be read, is not PEM, has
 *   expired, is not valid yet or needs a passphrase, or if key and certificate don't belong together.
 */
export function checkTls(files: TlsFiles, contents: TlsContents, now: number): TlsMaterial {
  const certFile = { field: 'tls.certFile', path: files.certFile };
  const keyFile = { field: 'tls.keyFile', path: files.keyFile };
  const cert = readable(certFile, contents.cert);
  const key = readable(keyFile, contents.key);
  const chain = certificatesIn(certFile, cert);
  for (const each of chain) checkValidity(certFile, each, now);
  if (!chain[0]!.checkPrivateKey(privateKeyIn(keyFile, key))) {
    throw invalidFile(keyFile, `is not the key of the certificate in ${files.certFile}; renew both`);
  }
  let clientCa: Buffer | null = null;
  if (contents.clientCa !== null) {
    const caFile = { field: 'tls.clientCaFile', path: files.clientCaFile ?? '' };
    clientCa = readable(caFile, contents.clientCa);
    const authorities = certificatesIn(caFile, clientCa);
    // Bundles often contain expired CAs. One valid CA is enough.
    if (authorities.every((each) => each.validToDate.getTime() <= now))
      checkValidity(caFile, authorities[0]!, now);
    if (files.admitsAllClients && hasPublicAuthority(authorities))
      throw invalidFile(
        caFile,
        'has a public CA, whose customers could all read every task; set auth.policyFile',
      );
  }
  const material = {
    cert,
    key,
    clientCa,
    expiresAt: Math.min(...chain.map((each) => each.validToDate.getTime())),
  };
  try {
    createSecureContext(secureContext(material));
  } catch (cause) {
    throw invalidFile(certFile, `can't be used: ${toHubError(cause).message}`, cause);
  }
  return material;
}

/** The CA certificates in a PEM file that was already checked. */
export function authoritiesIn(pem: Buffer): readonly X509Certificate[] {
  return blocksIn(pem).map((block) => new X509Certificate(block));
}

/** Those of the accepted client CAs that a file still has, while the files are refused. May be empty. */
export function remainingAuthorities(accepted: Buffer, content: Buffer | Error): Buffer {
  const present = content instanceof Error ? [] : blocksIn(content);
  const blocks = blocksIn(accepted);
  const kept = blocks.filter((block) => present.includes(block));
  return kept.length === blocks.length ? accepted : Buffer.from(kept.map((block) => `${block}\n`).join(''));
}

function hasPublicAuthority(authorities: readonly X509Certificate[]): boolean {
  const roots = new Set(rootCertificates.map((pem) => new X509Certificate(pem).fingerprint256));
  return authorities.some(({ fingerprint256 }) => roots.has(fingerprint256));
}

function blocksIn(pem: Buffer): readonly string[] {
  return pem.toString('latin1').match(CERTIFICATE) ?? [];
}

function read(path: string): Buffer | Error {
  try {
    return Buffer.from(pemIn(readFileSync(path)));
  } catch (cause) {
    // The caller adds the path to the message.
    return new HubError('invalid', (cause as NodeJS.ErrnoException).code ?? toHubError(cause).message, {
      cause,
    });
  }
}

function readable(file: NamedFile, content: Buffer | Error): Buffer {
  if (!(content instanceof Error)) return content;
  throw invalidFile(file, `can't be read (${content.message}); check the path and its permissions`, content);
}

/** Like OpenSSL, ignores a block whose first line is commented out. */
const CERTIFICATE = /^-----BEGIN CERTIFICATE-----[^-]*-----END CERTIFICATE-----/gm;

function certificatesIn(file: NamedFile, pem: Buffer): readonly X509Certificate[] {
  const blocks = blocksIn(pem);
  if (blocks.length === 0) {
    throw invalidFile(file, 'contains no PEM certificate (-----BEGIN CERTIFICATE-----)');
  }
  try {
    return blocks.map((block) => new X509Certificate(block));
  } catch (cause) {
    throw invalidFile(file, `contains a malformed certificate: ${toHubError(cause).message}`, cause);
  }
}

function privateKeyIn(file: NamedFile, pem: Buffer): KeyObject {
  const text = pem.toString('latin1');
  if (!/-----BEGIN [A-Z ]*PRIVATE KEY-----/.test(text)) {
    throw invalidFile(file, 'contains no PEM private key (-----BEGIN PRIVATE KEY-----)');
  }
  if (/BEGIN ENCRYPTED PRIVATE KEY|Proc-Type: 4,ENCRYPTED/.test(text)) {
    throw invalidFile(file, 'needs a passphrase, which is not supported; store the key unencrypted');
  }
  try {
    return createPrivateKey(pem);
  } catch (cause) {
    throw invalidFile(file, `contains a malformed key: ${toHubError(cause).message}`, cause);
  }
}

function checkValidity(file: NamedFile, certificate: X509Certificate, now: number): void {
  const { validFromDate, validToDate } = certificate;
  const subject = certificate.subject?.replaceAll('\n', ', ') ?? 'without a subject';
  if (validToDate.getTime() <= now) {
    throw invalidFile(
      file,
      `has expired: the certificate ${subject} was valid until ${validToDate.toISOString()}; renew it`,
    );
  }
  if (validFromDate.getTime() > now) {
    const from = validFromDate.toISOString();
    throw invalidFile(
      file,
      `is not valid yet: the certificate ${subject} is valid from ${from}; check the clocks`,
    );
  }
}

function invalidFile({ field, path }: NamedFile, what: string, cause?: unknown): HubError {
  return new HubError('invalid', `${field}: ${path} ${what}`, { field, cause });
}
