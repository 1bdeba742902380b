/** Reads and compares JSON without the silent changes of `JSON.parse`. */

/** A parsed JSON object. */
export type JsonObject = Readonly<Record<string, unknown>>;

/** How much of a name or a value an error quotes. */
export const MAX_QUOTED = 200;

const TOKENS = /("[^"\\]*(?:\\.[^"\\]*)*")(\s*:)?|[{}]|-?\d[\d.eE+-]*/g;

/** Why programs would read different values from a valid JSON text, or `undefined` if they agree. */
export function ambiguityOf(text: string): string | undefined {
  const objects: Set<string>[] = [];
  for (const [token, string, colon] of text.matchAll(TOKENS)) {
    if (token === '{') objects.push(new Set());
    else if (token === '}') objects.pop();
    else if (colon !== undefined) {
      const key = JSON.parse(string!) as string;
      if (objects.at(-1)!.has(key)) return `has the key ${quoted(key)} twice`;
      objects.at(-1)!.add(key);
    } else if (string === undefined && !Number.isFinite(Number(token)))
      return 'has a number that is too large';
  }
  return undefined;
}

/** Parses JSON. An integer beyond 2^53 becomes a bigint. Returns `undefined` if the text is no JSON. */
export function parseExactly(text: string): unknown {
  try {
    return /\d{16}/.test(text) ? JSON.parse(text, exactInteger) : JSON.parse(text);
  } catch {
    return undefined;
  }
}

function exactInteger(_key: string, value: unknown, context?: { readonly source?: string }): unknown {
  const isLarge = Number.isInteger(value) && !Number.isSafeInteger(value);
  return isLarge && /^-?\d+$/.test(context?.source ?? '') ? BigInt(context!.source!) : value;
}

/** A text that is the same for equal JSON values. */
export function canonical(value: unknown): string {
  if (Array.isArray(value)) return `[${value.map(canonical).join()}]`;
  if (isObject(value)) {
    const keys = Object.keys(value).sort();
    return `{${keys.map((key) => `${JSON.stringify(key)}:${canonical(value[key])}`).join()}}`;
  }
  return hasType(value, 'integer') ? String(BigInt(value as number)) : JSON.stringify(value);
}

/** A value as an error quotes it. */
export function quoted(value: unknown): string {
  return canonical(value).slice(0, MAX_QUOTED).toWellFormed();
}

/** Divides decimal digits, because 19.99 is no multiple of 0.01 in binary. */
export function isMultiple(value: number | bigint, divisor: number | bigint): boolean {
  const [a, b] = [decimalOf(value), decimalOf(divisor)];
  const least = Math.min(a.exponent, b.exponent);
  return (
    (a.digits * 10n ** BigInt(a.exponent - least)) % (b.digits * 10n ** BigInt(b.exponent - least)) === 0n
  );
}

function decimalOf(value: number | bigint): { digits: bigint; exponent: number } {
  const [mantissa = '', exponent = '0'] = String(value).split('e');
  const [whole = '', fraction = ''] = mantissa.split('.');
  return { digits: BigInt(whole + fraction), exponent: Number(exponent) - fraction.length };
}

/** Whether a value has this type of JSON Schema. */
export function hasType(value: unknown, type: unknown): boolean {
  if (type === 'integer') return typeof value === 'bigint' || Number.isInteger(value);
  if (type === 'number') return isNumber(value);
  return type === (value === null ? 'null' : Array.isArray(value) ? 'array' : typeof value);
}

/** Whether a value is a finite number. */
export function isNumber(value: unknown): value is number | bigint {
  return typeof value === 'bigint' || Number.isFinite(value);
}

/** Whether a value is a JSON object. */
export function isObject(value: unknown): value is JsonObject {
  return typeof value === 'object' && value !== null && !Array.isArray(value);
}

/** An own member of an object or an array. */
export function memberOf(parent: unknown, key: string): unknown {
  const hasMember = typeof parent === 'object' && parent !== null && Object.hasOwn(parent, key);
  return hasMember ? (parent as JsonObject)[key] : undefined;
}

/** The items of an array; none for any other value. */
export function listOf(value: unknown): readonly unknown[] {
  return Array.isArray(value) ? value : [];
}

/** The members of an object; none for any other value. */
export function entriesOf(value: unknown): [string, unknown][] {
  return isObject(value) ? Object.entries(value) : [];
}
