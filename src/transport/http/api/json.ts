/** Serializes a document of plain objects, arrays, primitives and {@link JsonText}, as JSON without line breaks. */
export function serialize(value: unknown): string {
  if (typeof value !== 'object' || value === null) return JSON.stringify(value);
  if (value instanceof JsonText) return value.text;
  if (Array.isArray(value)) return `[${value.map(serialize).join(',')}]`;
  const fields = Object.entries(value).filter(([, field]) => field !== undefined);
  return `{${fields.map(([name, field]) => `${JSON.stringify(name)}:${serialize(field)}`).join(',')}}`;
}

/**
 * A user's JSON, which is embedded in a document as it was written. Rebuilding it from parsed values would either round
 * its numbers, or block the process for seconds.
 */
export class JsonText {
  readonly text: string;

  /** @throws SyntaxError if the text is not JSON. */
  constructor(text: string) {
    JSON.parse(text);
    // In valid JSON, line breaks occur only between tokens.
    this.text = text.replace(/[\r\n]+/g, '');
  }
}
