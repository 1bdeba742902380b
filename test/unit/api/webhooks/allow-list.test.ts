import { describe, expect, test } from '@jest/globals';
import { AllowList } from '../../../../src/api/webhooks/allow-list.ts';
import { configSchema } from '../../../../src/config/schema.ts';

describe('the allow list of webhooks', () => {
  test.each([
    ['https://hooks.test', 'https://hooks.test/a?b', true],
    ['https://hooks.test', 'https://HOOKS.test:443/', true],
    ['HTTPS://Hooks.Test:443/', 'https://hooks.test/', true],
    ['https://bücher.test', 'https://xn--bcher-kva.test/', true],
    ['https://hooks.test', 'http://hooks.test/', false],
    ['https://hooks.test', 'https://hooks.test:8443/', false],
    ['https://hooks.test', 'https://hooks.test.other.test/', false],
    ['https://hooks.test', 'https://other.test\\@hooks.test/', false],
    ['https://hooks.test', 'https://other.test#@hooks.test/', false],
    ['https://hooks.test', 'https://user:password@hooks.test/', false],
    ['https://hooks.test', `https://hooks.test/${'a'.repeat(2048)}`, false],
    ['https://hooks.test', '//hooks.test/', false],
    ['https://*', 'file:///hooks.test', false],
    ['https://*.hooks.test', 'https://a.b.hooks.test/', true],
    ['https://*.hooks.test', 'https://hooks.test/', false],
    ['https://*.hooks.test', 'https://otherhooks.test/', false],
    ['http://127.0.0.1:*', 'http://127.0.0.1:9/', true],
    ['http://127.0.0.1:*', 'http://127.0.0.2:9/', false],
    ['http://127.0.0.1:*', 'http://[::ffff:127.0.0.1]:9/', false],
    ['http://[0::1]:9', 'http://[::1]:9/', true],
    ['http://*', 'http://hooks.test/', true],
    ['http://*', 'http://127.0.0.1/', false],
    ['http://*', 'http://2130706433/', false],
    ['http://*', 'http://0x7f.1/', false],
    ['http://*', 'http://[::1]/', false],
  ])('with %s, the URL %s is allowed: %s', (pattern, url, isAllowed) => {
    expect(new AllowList([pattern], []).refusal(url) === undefined).toBe(isAllowed);
  });

  test('a refusal quotes neither the path nor the query, which may be secret', () => {
    expect(new AllowList(['https://a.test'], []).refusal('https://b.test/secret?secret')).toBe(
      'https://b.test is not an allowed receiver of webhooks (webhooks.allow)',
    );
  });

  const url = new URL('https://hooks.test/');
  const special = `0.0.0.0 10.1.2.3 100.64.0.1 127.9.9.9 169.254.1.1 172.31.255.255 192.168.0.1 198.18.0.1 224.0.0.1
    255.255.255.255 :: ::1 ::10.0.0.1 ::ffff:10.0.0.1 ::ffff:7f00:1 ::ffff:0:a00:1 64:ff9b::a00:1 2001::1 2002:a00:1::
    fd00::1 fe80::1 fe80::1%eth0 fec0::1 ff02::1 hooks.test`;

  test.each(special.split(/\s+/))('an allowed name may not resolve to %s', (address) => {
    expect(new AllowList(['https://hooks.test'], []).allowsAddress(url, address)).toBe(false);
  });

  test.each(['9.255.255.255', '172.32.0.0', '2a00::1'])('an allowed name may resolve to %s', (address) => {
    expect(new AllowList(['https://hooks.test'], []).allowsAddress(url, address)).toBe(true);
  });

  test('an allowed network admits its own addresses and no other private ones', () => {
    const list = new AllowList(['https://hooks.test'], ['10.96.0.0/12', 'fd00::/8']);
    const addresses = ['10.96.0.1', 'fd12::1', '10.0.0.1', 'fe80::1'];
    expect(addresses.filter((address) => list.allowsAddress(url, address))).toEqual(['10.96.0.1', 'fd12::1']);
  });

  test('localhost may resolve only to loopback, and allows loopback for no other name', () => {
    const list = new AllowList(['https://localhost', 'https://127.0.0.1', 'https://hooks.test'], []);
    const local = new URL('https://localhost/');
    expect(list.allowsAddress(local, '::1')).toBe(true);
    expect(list.allowsAddress(local, '10.0.0.1')).toBe(false);
    expect(list.allowsAddress(url, '127.0.0.1')).toBe(false);
  });

  test.each([
    ['allow', 'hooks.test'],
    ['allow', 'https://hooks.test/path'],
    ['allow', 'https://a*.test'],
    ['allow', 'https://hooks.test:99999'],
    ['allow', 'http://*.0.0.1'],
    ['allowNetworks', '10.0.0.0'],
    ['allowNetworks', '10.0.0.0/33'],
    ['secrets', 'whsec_c2hvcnQ='],
    ['secrets', 'a'.repeat(44)],
  ])('the configuration refuses webhooks.%s: %s', (key, value) => {
    const { error } = configSchema(2 ** 30).safeParse({ webhooks: { [key]: value } });
    expect(error?.issues.map(({ path }) => path)).toEqual([['webhooks', key]]);
  });
});
