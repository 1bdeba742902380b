/** The types of the responses of Streamable HTTP. */
const RESPONSE_TYPES = ['application/json', 'text/event-stream'];

/**
 * Adds the response types that an `Accept` header allows by a wildcard, because the MCP SDK looks only for their names.
 * A request without the header allows every type.
 */
export function expandAccept(header: string | undefined): string {
  const accept = header?.trim().toLowerCase() || '*/*';
  const ranges = new Map(
    accept.split(',').map((range) => [range.split(';')[0]!.trim(), !/;\s*q=0(\.0*)?\s*($|;)/.test(range)]),
  );
  const isAllowed = (type: string): boolean =>
    ranges.get(type) ?? ranges.get(type.replace(/\/.*/, '/*')) ?? ranges.get('*/*') ?? false;
  return [accept, ...RESPONSE_TYPES.filter(isAllowed)].join(', ');
}
