/** The patterns and the formats of JSON Schema. */

/** Syntax of Python, Rust or Go that JavaScript lacks, or reads differently. */
const FOREIGN_SYNTAX = /\(\?(?:[>#(]|P=|[a-zA-Z-]+[:)])|[*+?}]\+|\[:\^?[a-z]+:\]|\\[pPQ]|\\x\{/;
const TRANSLATIONS: Readonly<Record<string, string>> = {
  '\\A': '(?<![^])',
  '\\Z': '(?![^])',
  '\\z': '(?![^])',
  '(?P<': '(?<',
};

/** Compiles a pattern. Returns `foreign` if only another language can, and `undefined` if the pattern is malformed. */
export function compilePattern(pattern: string): RegExp | 'foreign' | undefined {
  const [prefix = '', flags = ''] = /^\(\?([ims]+)\)/.exec(pattern) ?? [];
  const source = pattern.slice(prefix.length).replace(/\\.|\(\?P</g, (part) => TRANSLATIONS[part] ?? part);
  return compiled(source, `${flags}u`) ?? (FOREIGN_SYNTAX.test(source) ? 'foreign' : compiled(source, flags));
}

function compiled(source: string, flags: string): RegExp | undefined {
  try {
    return new RegExp(source, flags);
  } catch {
    return undefined;
  }
}

// Pydantic and zod describe local times with these formats too, so the seconds and the offset are optional.
const TIME = /^([01]\d|2[0-3]):[0-5]\d(:([0-5]\d|60)(\.\d+)?)?(z|[+-]([01]\d|2[0-3])(:?[0-5]\d)?)?$/i;
const DURATION = /^-?P(?!$)(\d+Y)?(\d+M)?(\d+W)?(\d+D)?(T(?!$)(\d+H)?(\d+M)?(\d+([.,]\d+)?S)?)?$/;
const EMAIL = /^(?:"[^"]*"|[^\s@.,;:<>()"]+(?:\.[^\s@.,;:<>()"]+)*)@(.+)$/;
const LABEL = /^(?!-)[\p{L}\p{M}\p{N}-]{1,63}(?<!-)$/u;
const IPV4 = /^((25[0-5]|2[0-4]\d|1\d\d|[1-9]?\d)(\.(?!$)|$)){4}$/;
const UUID = /^[\da-f]{8}(-[\da-f]{4}){3}-[\da-f]{12}$/i;

/** The formats of strings that are checked. */
export const FORMATS: ReadonlyMap<unknown, (text: string) => boolean> = new Map(
  Object.entries<(text: string) => boolean>({
    date: isDate,
    time: (text) => TIME.test(text),
    'date-time': (text) =>
      isDate(text.slice(0, 10)) && /[t ]/i.test(text.charAt(10)) && TIME.test(text.slice(11)),
    duration: (text) => DURATION.test(text),
    email: (text) => isHostname(EMAIL.exec(text)?.[1] ?? ''),
    hostname: isHostname,
    ipv4: (text) => IPV4.test(text),
    ipv6: (text) => /^[\da-f:.]+$/i.test(text) && URL.canParse(`http://[${text}]`),
    uri: (text) => !/\s/.test(text) && URL.canParse(text),
    uuid: (text) => UUID.test(text),
  }),
);

function isDate(text: string): boolean {
  const time = /^\d{4}-\d\d-\d\d$/.test(text) ? Date.parse(text) : NaN;
  return !Number.isNaN(time) && new Date(time).toISOString().startsWith(text);
}

function isHostname(text: string): boolean {
  return (
    text.length <= 254 &&
    text
      .replace(/\.$/, '')
      .split('.')
      .every((label) => LABEL.test(label))
  );
}
