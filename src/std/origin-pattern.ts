/** A set of HTTP origins: `https://hooks.example.org`, `https://*.example.org`, `https://*` or `http://127.0.0.1:*`. */
export class OriginPattern {
  /** As in `URL.hostname`; or `*`, or `*.` and a domain. */
  readonly host: string;
  readonly #protocol: string;
  /** As in `URL.port`, or `*`. */
  readonly #port: string;

  private constructor(protocol: string, host: string, port: string) {
    this.#protocol = protocol;
    this.host = host;
    this.#port = port;
  }

  /** Returns `undefined` if the text is not a pattern. */
  static parse(text: string): OriginPattern | undefined {
    const [, scheme, host, port = ''] = FORMAT.exec(text) ?? [];
    if (scheme === undefined || host === undefined) return undefined;
    const hasAnyPort = port === ':*';
    // A letter stands in for the wildcard, so that the parser normalizes the rest as it does for URLs.
    const url = URL.parse(`${scheme}://${host.replace('*', 'x')}${hasAnyPort ? '' : port}`);
    if (url === null) return undefined;
    const hostname = host.startsWith('*') ? `*${url.hostname.slice(1)}` : url.hostname;
    return new OriginPattern(url.protocol, hostname, hasAnyPort ? '*' : url.port);
  }

  /** Whether the URL has one of the origins. */
  matches({ protocol, hostname, port }: URL): boolean {
    const { host } = this;
    return (
      protocol === this.#protocol &&
      (this.#port === '*' || port === this.#port) &&
      (host.startsWith('*') ? hostname.endsWith(host.slice(1)) : hostname === host)
    );
  }
}

const FORMAT = /^(https?):\/\/(\*|(?:\*\.)?[\p{L}\p{N}_.-]+|\[[\da-f:.]+\])(:\*|:\d+)?\/?$/iu;
