/**
 * Parses JSON so that `JSON.stringify` writes each number as it was written, with all digits. The numbers in the result
 * are opaque objects. This is much slower than `JSON.parse`, so it suits only small documents.
 *
 * @throws SyntaxError if the text is not JSON, and RangeError if its nesting exhausts the stack.
 */
export function parseExactJson(text: string): unknown {
  return JSON.parse(text, (_key, value: unknown, context?: { readonly source: string }) =>
    typeof value === 'number' ? (JSON as JsonWithRaw).rawJSON(context!.source) : value,
  );
}

/** TypeScript's library does not declare `JSON.rawJSON`. */
type JsonWithRaw = JSON & { rawJSON(text: string): object };
