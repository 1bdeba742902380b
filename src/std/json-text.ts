const BRACKETS = /"[^"\\]*(?:\\.[^"\\]*)*"|[[\]{}]/g;
const NUMBERS = /"[^"\\]*(?:\\.[^"\\]*)*"|-?\d[\d.eE+-]*/g;

/** The nesting depth of valid JSON. The parsed value would lack the members with duplicate names. */
export function depthOf(json: string): number {
  let depth = 0;
  let deepest = 0;
  for (const [token] of json.matchAll(BRACKETS)) {
    if (token === '{' || token === '[') deepest = Math.max(deepest, ++depth);
    else if (token === '}' || token === ']') depth--;
  }
  return deepest;
}

/** Whether valid JSON has an integer that a double would round, or a number beyond the range of doubles. */
export function hasInexactNumber(json: string): boolean {
  for (const [token] of json.matchAll(NUMBERS)) {
    if (token.startsWith('"')) continue;
    const value = Number(token);
    if (!Number.isFinite(value)) return true;
    if (!Number.isSafeInteger(value) && /^-?\d+$/.test(token) && String(value) !== token) return true;
  }
  return false;
}
