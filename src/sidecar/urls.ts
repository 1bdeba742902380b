import { AGENT_CARD_PATH } from '@a2a-js/sdk';

/** The URL of a server's card. `url` is the base URL of the server, or that of a card, which ends in `.json`. */
export function cardUrlOf(url: URL): URL {
  if (url.pathname.endsWith('.json')) return url;
  return Object.assign(new URL(url), { pathname: `${basePathOf(url)}/${AGENT_CARD_PATH}` });
}

/**
 * The URL to call for an interface in the card. It is always on the origin of `url`: a card often names an address
 * that only others can reach, such as a proxy or `0.0.0.0`, and the server's credentials must go nowhere else.
 */
export function endpointOf(url: URL, declared: string): string {
  const named = URL.parse(declared, cardUrlOf(url));
  if (named?.origin === url.origin) return named.href;
  const base = basePathOf(url);
  // `0.0.0.0:8000/rpc` is no URL, and `localhost:8000/rpc` has the scheme `localhost`.
  const { pathname, search } = (named?.host ? named : URL.parse(`http://${declared}`)) ?? new URL(url.origin);
  const isBelowBase = `${pathname}/`.startsWith(`${base}/`);
  return `${url.origin}${isBelowBase ? '' : base}${pathname}${search}`;
}

function basePathOf({ pathname }: URL): string {
  return pathname.replace(/(?:\/\.well-known)?\/[^/]*\.json$|\/$/, '');
}
