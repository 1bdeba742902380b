/** Finds state in closures. Their values can't be inspected, so this reads source text, and finds only direct changes. Pure. */

const TEXT_OR_COMMENT = /"(?:\\.|[^"\\\n])*"|'(?:\\.|[^'\\\n])*'|`[^`]*`|\/\/.*|\/\*[^]*?\*\//g;
const PLACEHOLDER = /(?<=\$\{)[^}]*/g;
const NAME = /(?<![\w$]|(?<!\.)\.)[A-Za-z_$][\w$]*(?![\w$:])/g;
/** Clients of databases also have `set`, `add` and `delete`, so those don't count. */
const CHANGE =
  /(?<![\w$.])([A-Za-z_$][\w$]*)(?:\.[\w$]+|\[[^\]]*\])*(?:\s*[-+]?=(?![=>])|\+\+|--|\.(?:push|pop|shift|unshift|splice)\()/g;
const DECLARATION =
  /\b(?:const|let|var)\b[^=;]*?(?=[=;]|\bof\b)|(?:^[^(=]*|\bfunction\b[^(]*)\([^()]*\)|(?:\([^()]*\)|[\w$]+)\s*=>|,\s*[\w$]+\s*=(?!=)/g;

/** The name of an outer variable that `writer` changes, and that one of the `readers` only reads. */
export function sharedVariable(writer: unknown, readers: readonly unknown[]): string | undefined {
  const { changed } = outerVariablesOf(writer);
  if (changed.size === 0) return undefined;
  return readers.flatMap((reader) => [...outerVariablesOf(reader).read]).find((name) => changed.has(name));
}

function outerVariablesOf(callback: unknown): Record<'changed' | 'read', Set<string>> {
  const source = typeof callback === 'function' ? callback.toString() : '';
  const code = source.replace(TEXT_OR_COMMENT, (text) => text.match(PLACEHOLDER)?.join(';') ?? '0');
  const local = new Set(code.match(DECLARATION)?.join(' ').match(NAME));
  const changed = new Set(code.matchAll(CHANGE).map((match) => match[1]!)).difference(local);
  return { changed, read: new Set(code.match(NAME)).difference(local).difference(changed) };
}
