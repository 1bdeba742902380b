import { readFileSync } from 'node:fs';

/** The fields of each message and schema in fields.txt, with their classes. */
export const FIELDS = parse(readFileSync(`${import.meta.dirname}/fields.txt`, 'utf8'));

/** The classes of a field, or undefined if it has those of the field that contains it. */
export function classesOf(shape: string, field: string): string[] | undefined {
  return FIELDS.get(shape)?.get(field);
}

function parse(text: string): Map<string, Map<string, string[] | undefined>> {
  const shapes = new Map<string, Map<string, string[] | undefined>>();
  for (const [, name, words] of text.matchAll(/^([\w.]+):(.*(?:\n .*)*)/gm)) {
    const fields = (words!.match(/\S+/g) ?? []).flatMap((word) => {
      if (word.startsWith('+')) return [...shapes.get(word.slice(1))!];
      const [field, classes] = word.split('=');
      return [[field!, classes?.split(',')] as const];
    });
    shapes.set(name!, new Map(fields));
  }
  return shapes;
}
