import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, describe, expect, test } from '@jest/globals';
import { checkTls, readTlsFiles } from '../../../../src/transport/tls/certificates.ts';
import { HubError } from '../../../../src/std/errors.ts';
import { Authority } from '../../../support/access/authority.ts';
import { ENCODINGS } from '../../../support/encodings.ts';

const dir = mkdtempSync(join(tmpdir(), 'agenthub-certificates-'));
const authority = new Authority();
const pair = authority.issue();
const DAY = 86_400_000;

afterAll(() => {
  rmSync(dir, { recursive: true, force: true });
});

/** Checks files with these contents. `undefined` stands for a missing file. */
function check(
  texts: { cert?: string | Buffer | undefined; key?: string | Buffer | undefined; ca?: string | Buffer },
  now = Date.now(),
) {
  const path = (name: string): string => join(dir, name);
  rmSync(path('tls.crt'), { force: true });
  rmSync(path('tls.key'), { force: true });
  const { cert, key, ca } = { ...pair, ...texts };
  if (cert !== undefined) writeFileSync(path('tls.crt'), cert);
  if (key !== undefined) writeFileSync(path('tls.key'), key);
  if (ca !== undefined) writeFileSync(path('ca.crt'), ca);
  const files = {
    certFile: path('tls.crt'),
    keyFile: path('tls.key'),
    ...(ca === undefined ? {} : { clientCaFile: path('ca.crt') }),
  };
  return checkTls(files, readTlsFiles(files), now);
}

/** The error for invalid files. */
function errorOf(...args: Parameters<typeof check>): { field: string | undefined; message: string } {
  try {
    check(...args);
  } catch (error) {
    const { code, field, message } = error as HubError;
    expect(error).toBeInstanceOf(HubError);
    expect(code).toBe('invalid');
    return { field, message };
  }
  throw new Error('nothing is wrong with them');
}

describe('checkTls', () => {
  test('a matching certificate and key are accepted, with their expiry time', () => {
    const { cert, clientCa, expiresAt } = check({ ca: authority.cert });
    expect(cert.toString()).toBe(pair.cert);
    expect(clientCa?.toString()).toBe(authority.cert);
    expect((expiresAt - Date.now()) / DAY).toBeCloseTo(30, 1);
  });

  test('a chain expires with its earliest certificate', () => {
    const brief = authority.issue('authority between', { days: 2 });
    const { expiresAt } = check({ cert: pair.cert + brief.cert });
    expect((expiresAt - Date.now()) / DAY).toBeCloseTo(2, 1);
  });

  test.each([
    ['a missing certificate', { cert: undefined }, 'tls.certFile', /tls\.crt can't be read \(ENOENT/],
    ['a missing key', { key: undefined }, 'tls.keyFile', /tls\.key can't be read \(ENOENT/],
    [
      'a certificate file that is not PEM',
      { cert: 'nonsense' },
      'tls.certFile',
      /contains no PEM certificate/,
    ],
    ['a key instead of a certificate', { cert: pair.key }, 'tls.certFile', /contains no PEM certificate/],
    ['a certificate instead of a key', { key: pair.cert }, 'tls.keyFile', /contains no PEM private key/],
    [
      'the key of another certificate',
      { key: authority.issue().key },
      'tls.keyFile',
      /is not the key of .*tls\.crt/,
    ],
    ['a key with a passphrase', { key: authority.locked(pair) }, 'tls.keyFile', /needs a passphrase/],
    ['half a certificate', { cert: pair.cert.slice(0, 200) }, 'tls.certFile', /contains no PEM certificate/],
    [
      'a damaged certificate',
      { cert: pair.cert.replace('MII', 'AAA') },
      'tls.certFile',
      /contains a malformed certificate/,
    ],
    ['a damaged key', { key: pair.key.replace('MIG', 'AAA') }, 'tls.keyFile', /contains a malformed key/],
    [
      'a certificate that has expired',
      authority.issue('old', { days: -1 }),
      'tls.certFile',
      /tls\.crt has expired: the certificate CN=old was valid until \d{4}-/,
    ],
    [
      'a CA file that is not PEM',
      { ca: 'nonsense' },
      'tls.clientCaFile',
      /ca\.crt contains no PEM certificate/,
    ],
    [
      'a bundle of only expired CAs',
      { ca: authority.issue('old', { days: -1 }).cert },
      'tls.clientCaFile',
      /ca\.crt has expired/,
    ],
  ])('%s is rejected, and the error names the file and the configuration key', (_, texts, field, message) => {
    const found = errorOf(texts);
    expect(found.field).toBe(field);
    expect(found.message).toMatch(message);
    expect(found.message.startsWith(`${field}: ${dir}`)).toBe(true);
  });

  test('a certificate that is not valid yet is rejected', () => {
    expect(errorOf({}, Date.now() - 2 * DAY).message).toMatch(
      /is not valid yet: .* is valid from \d{4}-.*check the clocks/,
    );
  });

  test('an expired CA may stay in a bundle that has a valid one', () => {
    const old = authority.issue('old', { days: -1 }).cert;
    expect(check({ ca: old + authority.cert }).clientCa?.toString()).toBe(old + authority.cert);
  });
});

test.each(Object.entries(ENCODINGS))('PEM files may be %s, with CRLF or CR line ends', (_, encode) => {
  for (const end of ['\r\n', '\r']) {
    const saved = (pem: string): Buffer => encode(pem.replaceAll('\n', end));
    const material = check({ cert: saved(pair.cert), key: saved(pair.key), ca: saved(authority.cert) });
    expect(material).toEqual(check({ ca: authority.cert }));
  }
});
