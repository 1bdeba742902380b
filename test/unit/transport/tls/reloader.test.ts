import { afterEach, beforeEach, describe, expect, test } from '@jest/globals';
import { rmSync, writeFileSync } from 'node:fs';
import type { TlsMaterial } from '../../../../src/transport/tls/certificates.ts';
import { authoritiesIn } from '../../../../src/transport/tls/certificates.ts';
import { CertificateReloader } from '../../../../src/transport/tls/reloader.ts';
import type { Logger } from '../../../../src/std/logger.ts';
import { silent } from '../../../../src/std/logger.ts';
import { Authority, MountedSecret } from '../../../support/access/authority.ts';
import { VirtualClock } from '../../../support/clock.ts';

const RELOAD_MS = 1000;
const authority = new Authority();
const [first, second] = [authority.issue('first'), authority.issue('second')];
const issuedAt = Date.now();

describe('CertificateReloader', () => {
  let clock: VirtualClock;
  let secret: MountedSecret;
  let watch: CertificateReloader;
  let counted: string[];
  let errors: string[];
  let used: string[];

  beforeEach(() => {
    clock = new VirtualClock({ start: issuedAt });
    secret = new MountedSecret(first, authority.cert);
    [counted, errors, used] = [[], [], []];
    const logger: Logger = { ...silent, error: (_, message) => errors.push(message) };
    watch = new CertificateReloader({
      files: secret,
      clientCertificates: 'require',
      reloadMs: RELOAD_MS,
      clock,
      logger,
      counted: (result) => counted.push(result),
    });
    watch.watch(({ cert }: TlsMaterial) => used.push(cert.toString()));
    watch.start();
  });

  afterEach(() => {
    watch.stop();
    expect(clock.pending).toBe(0);
    secret.remove();
  });

  test('new certificates are loaded once, at the next check', () => {
    secret.write(second, authority.cert);
    clock.advance(RELOAD_MS - 1);
    expect(used).toEqual([]);
    clock.advance(1);
    expect(used).toEqual([second.cert]);
    clock.advance(5 * RELOAD_MS);
    expect({ used, counted, errors }).toEqual({ used: [second.cert], counted: ['reloaded'], errors: [] });
    expect(watch.current.key.toString()).toBe(second.key);
  });

  test('a change of only the client CAs is loaded', () => {
    secret.write(first, authority.cert + second.cert);
    clock.advance(RELOAD_MS);
    expect(counted).toEqual(['reloaded']);
    expect(watch.current.clientCa?.toString()).toBe(authority.cert + second.cert);
  });

  test('files that are half written at one check and complete at the next cause no error', () => {
    rmSync(secret.certFile);
    writeFileSync(secret.certFile, second.cert);
    clock.advance(RELOAD_MS);
    expect({ used, counted }).toEqual({ used: [], counted: [] });
    rmSync(secret.keyFile);
    writeFileSync(secret.keyFile, second.key);
    clock.advance(RELOAD_MS);
    expect({ used, counted, errors }).toEqual({ used: [second.cert], counted: ['reloaded'], errors: [] });
  });

  test.each([
    [
      'have the wrong key',
      () => secret.write({ cert: second.cert, key: first.key }, authority.cert),
      /not the key/,
    ],
    ['have expired', () => secret.write(authority.issue('old', { days: -1 }), authority.cert), /has expired/],
    ['are missing', () => rmSync(secret.certFile), /can't be read/],
  ])(
    'certificates that %s are rejected, logged and counted once, and the previous ones stay in use',
    (_, change, why) => {
      change();
      clock.advance(10 * RELOAD_MS);
      expect({ used, counted }).toEqual({ used: [], counted: ['refused'] });
      expect(errors).toEqual([expect.stringMatching(why)]);
      expect(errors[0]).toContain('the previous ones stay in use');
      expect(watch.current.cert.toString()).toBe(first.cert);
    },
  );

  test.each<[string, (kept: string) => void, boolean]>([
    ['its file is emptied', () => secret.write(first, ''), false],
    ['its file is deleted', () => rmSync(secret.clientCaFile), false],
    ['the key is wrong', (kept) => secret.write({ ...first, key: second.key }, kept), true],
    ['another CA is malformed', (kept) => secret.write(first, kept + second.cert.replace('MII', '')), true],
    [
      'its lines are comments',
      (kept) => secret.write(first, authority.cert.replace(/^(?=.)/gm, '# ') + kept),
      true,
    ],
    ['its first line is a comment', (kept) => secret.write(first, `# ${authority.cert}${kept}`), true],
  ])('a removed client CA is not trusted if %s', (_, change, keepsOther) => {
    const other = new Authority('other');
    secret.write(first, authority.cert + other.cert);
    clock.advance(RELOAD_MS);
    change(other.cert);
    clock.advance(2 * RELOAD_MS);
    const trusted = () => authoritiesIn(watch.current.clientCa!).map(({ subject }) => subject);
    expect(trusted()).toEqual(keepsOther ? ['CN=other'] : []);
    expect(watch.current.cert.toString()).toBe(first.cert);
  });

  test('rejected certificates are loaded once they are fixed', () => {
    secret.write({ cert: second.cert, key: first.key }, authority.cert);
    clock.advance(2 * RELOAD_MS);
    secret.write(second, authority.cert);
    clock.advance(RELOAD_MS);
    expect({ used, counted }).toEqual({ used: [second.cert], counted: ['refused', 'reloaded'] });
  });

  test('certificates that are not valid yet are loaded as soon as they are', () => {
    clock.set(-60_000);
    secret.write(second, authority.cert);
    clock.advance(10 * RELOAD_MS);
    expect({ used, counted }).toEqual({ used: [], counted: ['refused'] });
    expect(errors).toEqual([expect.stringMatching(/not valid yet/)]);
    clock.advance(60_000);
    expect({ used, counted }).toEqual({ used: [second.cert], counted: ['refused', 'reloaded'] });
  });

  test('restoring the previous files causes no reload', () => {
    rmSync(secret.certFile);
    clock.advance(2 * RELOAD_MS);
    writeFileSync(secret.certFile, first.cert);
    clock.advance(5 * RELOAD_MS);
    expect({ used, counted }).toEqual({ used: [], counted: ['refused'] });
  });

  test('the remaining validity is reported, and is negative after expiry', () => {
    const days = (): number => watch.remainingSeconds / 86_400;
    expect(days()).toBeCloseTo(30, 1);
    // A month of checks, one a second, would take minutes.
    watch.stop();
    clock.advance(31 * 86_400_000);
    expect(days()).toBeCloseTo(-1, 1);
    expect(counted).toEqual([]);
  });
});
