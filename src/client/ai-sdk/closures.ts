/** Finds state in closures. Their values can't be inspected, so this reads source text, and finds only direct changes. Pure. */

const TEXT_OR_COMMENT = /"(?:\\.|[^"\\\n])*"|'(?:\\.|[^'\\\n])*'|`[^`]*`|\/\/.*|\/\*[^]*?\*\//g;
const PLACEHOLDER = /(?<=\$\{)[^}]*/g;
const NAME = /(?<![\w$]|(?<!\.)\.)[A-Za-z_$][\w$]*(?![\w$:])/g;
/** Clients of databases also have `set`, `add` and `delete`, so those don't count. */
const CHANGE =
  /(?<![\w$.])([A-Za-z_$][\w$]*)(?:\.[\w$]+|\[[^\]]*\])*(?:\s*[-+]?=(?![=>])|\+\+|--|\.(?:push|pop|shift|unshift|splice)\()/g;
const DECLARATION =
  /\b(?:const|let|var)\b[^=;]*?(?=[=;]|\bof\b)|(?:^[^(=]*|\bfunction\b[^(]*)\([^()]*\)|(?:\([^()]*\)|[\w$]+)\s*=>|,\s*[\w$]+\s*=(?!=)/g;

/** The name of an outer variable that the function changes, other than in a field with a `declared` name. */
export function changedVariable(
  callback: (...args: never[]) => unknown,
  declared: ReadonlySet<string> = new Set(),
): string | undefined {
  const code = callback
    .toString()
    .replace(TEXT_OR_COMMENT, (text) => text.match(PLACEHOLDER)?.join(';') ?? '0');
  const local = new Set(code.match(DECLARATION)?.join(' ').match(NAME));
  return code
    .matchAll(CHANGE)
    .find(
      (match) => !local.has(match[1]!) && !match[0].split(/[^\w$]+/).some((name) => declared.has(name)),
    )?.[1];
}
