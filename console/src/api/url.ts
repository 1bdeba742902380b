/** Query parameters. A list repeats its parameter, and `undefined` omits it. */
export type Query = Readonly<Record<string, string | number | boolean | readonly string[] | undefined>>;

/** The query string with its `?`, or '' if there are no parameters. */
export function queryString(query: Query = {}): string {
  const pairs = Object.entries(query).flatMap(([name, values]) =>
    [values ?? []].flat().map((value) => [name, String(value)]),
  );
  return pairs.length === 0 ? '' : `?${new URLSearchParams(pairs)}`;
}

/**
 * The URL of a route, relative to the console, so that it works under a path prefix.
 *
 * @throws Error for the names `.` and `..`, which a browser would resolve to another route.
 */
export function routeUrl(
  route: string,
  path: Readonly<Record<string, string | number>> = {},
  query?: Query,
): string {
  const filled = route.replace(/\{(\w+)\}/g, (_match, name: string) => {
    const value = path[name]!;
    if (value === '.' || value === '..')
      throw new Error(`No URL can express the name "${value}". Use the command line instead.`);
    return encodeURIComponent(value);
  });
  return `.${filled}${queryString(query)}`;
}
