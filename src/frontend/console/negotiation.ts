/** Whether an `Accept-Encoding` header allows a content coding, by name or by `*`, with a weight above 0. */
export function acceptsEncoding(header: string | undefined, encoding: string): boolean {
  const weights = new Map(
    listItems(header?.toLowerCase()).map((item) => {
      const [name, weight = '1'] = item.split(/;\s*q=/);
      return [name?.trim(), Number(weight)];
    }),
  );
  return (weights.get(encoding) ?? weights.get('*') ?? 0) > 0;
}

/** Whether an `If-None-Match` header names an entity tag, by the weak comparison of RFC 9110. */
export function matchesEtag(header: string | undefined, etag: string): boolean {
  const opaque = (tag: string): string => tag.replace(/^W\//, '');
  return listItems(header).some((tag) => tag === '*' || opaque(tag) === opaque(etag));
}

function listItems(header = ''): string[] {
  return header.split(',').map((item) => item.trim());
}
