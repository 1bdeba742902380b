/**
 * Merges several `/metrics` responses into one. Each sample gets an additional first label that identifies its source.
 * The samples of a metric stay together, as https://prometheus.io/docs/instrumenting/exposition_formats/ requires.
 */
export function mergeExpositions(
  label: string,
  parts: Iterable<readonly [value: string, text: string]>,
): string {
  const families = new Map<string, Family>();
  for (const [value, text] of parts) {
    const pair = `${label}="${value}"`;
    let family: Family | undefined;
    for (const line of text.split('\n')) {
      const [, keyword, name] = /^# (HELP|TYPE) (\S+)/.exec(line) ?? [];
      if (name !== undefined) {
        family = families.get(name) ?? { head: new Map(), samples: [] };
        families.set(name, family);
        family.head.set(keyword!, line);
      } else if (line !== '' && !line.startsWith('#')) {
        family?.samples.push(withLabel(line, pair));
      }
    }
  }
  return [...families.values()]
    .flatMap(({ head, samples }) => [...head.values(), ...samples])
    .map((line) => `${line}\n`)
    .join('');
}

interface Family {
  /** The HELP and TYPE lines. */
  readonly head: Map<string, string>;
  readonly samples: string[];
}

function withLabel(sample: string, pair: string): string {
  const [, name = '', braces, rest = ''] = /^([^\s{]+)(\{)?(.*)$/s.exec(sample) ?? [];
  if (braces === undefined) return `${name}{${pair}}${rest}`;
  return `${name}{${pair}${rest.startsWith('}') ? '' : ','}${rest}`;
}
