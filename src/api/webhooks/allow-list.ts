import { BlockList, isIP } from 'node:net';
import { OriginPattern } from '../../std/origin-pattern.ts';

const MAX_URL_LENGTH = 2048;

/** Decides which URLs webhooks may have, and which addresses the broker may connect to for them. */
export class AllowList {
  readonly #patterns: readonly OriginPattern[];
  readonly #networks: BlockList;

  /** The arguments are the validated values of `webhooks.allow` and `webhooks.allowNetworks`. */
  constructor(origins: readonly string[], networks: readonly string[]) {
    this.#patterns = origins.map((origin) => OriginPattern.parse(origin)!);
    this.#networks = subnets(networks);
  }

  /** The reason why a webhook may not have this URL, or `undefined` if it may. It never quotes the path or the query. */
  refusal(text: string): string | undefined {
    const problem = urlProblem(text);
    if (problem !== undefined) return problem;
    const url = new URL(text);
    if (!this.#patterns.some((pattern) => pattern.matches(url)))
      return `${url.origin} is not an allowed receiver of webhooks (webhooks.allow)`;
    const host = hostOf(url);
    if (isIP(host) !== 0 && !this.allowsAddress(url, host))
      return `${host} is not a public address (webhooks.allowNetworks)`;
    return undefined;
  }

  /** Whether the broker may connect to this IP address for the URL. */
  allowsAddress(url: URL, address: string): boolean {
    if (isIP(address) === 0) return false;
    if (isPublic(address) || contains(this.#networks, address)) return true;
    // A wildcard names no address, and a DNS name may point anywhere.
    if (!this.#patterns.some((pattern) => pattern.host === url.hostname && pattern.matches(url)))
      return false;
    return url.hostname === 'localhost' ? contains(LOOPBACK, address) : address === hostOf(url);
  }
}

/** What is wrong with the form of a webhook's URL, if anything. */
export function urlProblem(text: string): string | undefined {
  if (text.length > MAX_URL_LENGTH) return `the URL has more than ${MAX_URL_LENGTH} characters`;
  const url = URL.parse(text);
  if (url === null || !['http:', 'https:'].includes(url.protocol))
    return 'the URL must be absolute, and begin with http:// or https://';
  if (url.username !== '' || url.password !== '') return 'the URL must not have a user name or a password';
  return undefined;
}

/** The DNS name or the IP address of a URL, without the brackets of IPv6. */
export function hostOf({ hostname }: URL): string {
  return hostname.replace(/^\[(.*)\]$/, '$1');
}

const LOOPBACK = subnets(['127.0.0.0/8', '::1/128']);

/** Excludes the forms that embed an IPv4 address: mapped, compatible and NAT64. */
const GLOBAL_UNICAST = subnets(['2000::/3']);

const SPECIAL_PURPOSE = subnets([
  '0.0.0.0/8',
  '10.0.0.0/8',
  '100.64.0.0/10',
  '127.0.0.0/8',
  // The host of every virtual machine in Azure.
  '168.63.129.16/32',
  '169.254.0.0/16',
  '172.16.0.0/12',
  '192.0.0.0/24',
  '192.0.2.0/24',
  '192.88.99.0/24',
  '192.168.0.0/16',
  '198.18.0.0/15',
  '198.51.100.0/24',
  '203.0.113.0/24',
  '224.0.0.0/3',
  // Includes Teredo.
  '2001::/23',
  '2001:db8::/32',
  // 6to4.
  '2002::/16',
  '3fff::/20',
]);

function isPublic(address: string): boolean {
  return (isIP(address) === 4 || contains(GLOBAL_UNICAST, address)) && !contains(SPECIAL_PURPOSE, address);
}

function subnets(networks: readonly string[]): BlockList {
  const list = new BlockList();
  for (const network of networks) {
    const [address = '', bits] = network.split('/');
    list.addSubnet(address, Number(bits), familyOf(address));
  }
  return list;
}

function contains(list: BlockList, address: string): boolean {
  return list.check(address, familyOf(address));
}

function familyOf(address: string): 'ipv4' | 'ipv6' {
  return isIP(address) === 4 ? 'ipv4' : 'ipv6';
}
