/** Compares two runs of one handler. All SDKs have these rules. */

/** A step's outcome, a question, a sub-task or the result. */
export interface Fact {
  /** Names the fact in messages. Facts with one label are compared in any order. */
  readonly label: string;
  readonly text: string;
  /**
   * `recorded`: the journal keeps the value, so a step may return a new one in each task. `given`: the result of a
   * sub-task, which is not compared, like the `id` of a task. `derived`: the handler computes the value from the others.
   */
  readonly origin: 'recorded' | 'given' | 'id' | 'derived';
}

/** A label whose facts differ, with the texts that only one of the runs has. */
export interface Difference {
  readonly label: string;
  readonly expected: readonly string[];
  readonly actual: readonly string[];
}

type Facts = readonly Fact[];

/** UUIDs, hashes and idempotency keys. */
const ID = /[0-9a-f]{8}(?:-[0-9a-f]{4}){3}-[0-9a-f]{12}|[0-9a-f]{32,}/gi;
const WORD = /[\p{L}\p{N}]+/gu;
/** A random token may contain any number of separators. */
const MASKED_WORDS = /[-_+/=.]*\*[-_+/=.*]*/g;
const SHOWN_CHARACTERS = 200;

/** The differences between two runs. Ignores the values of the `varying` steps, also where the handler has copied them. */
export function differences(expected: Facts, actual: Facts, varying: ReadonlySet<string>): Difference[] {
  const isFree = ({ origin, label }: Fact): boolean =>
    origin === 'given' || (origin === 'recorded' && varying.has(label));
  const masked = new Set<string>();
  for (const label of new Set([...expected, ...actual].filter(isFree).map((fact) => fact.label)))
    for (const word of changedWords(wordsOf(expected, label), wordsOf(actual, label))) masked.add(word);
  const taskIds = [...expected, ...actual]
    .flatMap(({ origin, text }) => (origin === 'id' ? text : []))
    .sort((a, b) => b.length - a.length);

  const comparable = (own: Facts, other: Facts): Map<string, Compared[]> => {
    const compared = own
      .filter(({ origin }) => origin === 'recorded' || origin === 'derived')
      .map((fact) => {
        const withoutIds = taskIds.reduce((rest, id) => rest.replaceAll(id, '<task>'), fact.text);
        const text = isFree(fact) ? '' : withoutIds.replace(ID, (id) => nameOfId(id, own, other));
        const form = text.replace(WORD, (word) => (masked.has(word) ? '*' : word)).replace(MASKED_WORDS, '*');
        return { ...fact, form };
      });
    return Map.groupBy(compared, ({ label }) => label);
  };
  const [first, second] = [comparable(expected, actual), comparable(actual, expected)];
  return [...new Set([...first.keys(), ...second.keys()])]
    .map((label) => ({
      label,
      expected: surplus(first.get(label), second.get(label)),
      actual: surplus(second.get(label), first.get(label)),
    }))
    .filter((each) => each.expected.length + each.actual.length > 0);
}

/** A line for each difference. */
export function describeDifferences(found: readonly Difference[]): string {
  const shown = (texts: readonly string[]): string =>
    texts.map((text) => JSON.stringify(text.slice(0, SHOWN_CHARACTERS))).join(', ') || 'none';
  return found
    .map(({ label, expected, actual }) => `\n  ${label}: ${shown(actual)} instead of ${shown(expected)}`)
    .join('');
}

interface Compared extends Fact {
  readonly form: string;
}

function wordsOf(facts: Facts, label: string): string[] {
  const texts = facts.filter((fact) => fact.label === label).map(({ text }) => text);
  return texts.sort().join(' ').match(WORD) ?? [];
}

/** A number that has changed may also occur elsewhere in the other text, as the seconds and the month of a time. */
function changedWords(first: readonly string[], second: readonly string[]): string[] {
  const pairs = first.length === second.length ? first.map((word, index) => [word, second[index] ?? '']) : [];
  const numbers = pairs
    .filter(([a, b]) => a !== b)
    .flat()
    .filter((word) => /\d/.test(word));
  return [...new Set(first).symmetricDifference(new Set(second)), ...numbers];
}

/** A new id is named by the steps that have returned it. So an id that changes in the middle of a task is a difference. */
function nameOfId(id: string, own: Facts, other: Facts): string {
  const sources = own.filter(({ origin, text }) => origin !== 'derived' && text.includes(id));
  if (sources.length === 0 || other.some(({ text }) => text.includes(id))) return id;
  return `<${[...new Set(sources.map(({ label }) => label))].sort().join()}>`;
}

function surplus(own: readonly Compared[] = [], other: readonly Compared[] = []): string[] {
  const unmatched = other.map(({ form }) => form);
  const texts: string[] = [];
  for (const { form, text } of own) {
    const index = unmatched.indexOf(form);
    if (index === -1) texts.push(text);
    else unmatched.splice(index, 1);
  }
  return texts;
}
