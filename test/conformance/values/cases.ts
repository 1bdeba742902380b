/** Generates a type and a value of that type. Each peer builds its own schema and its own value from them. */
import { SeededRandom } from '../../support/random.ts';

/** A `big` integer exceeds 2^53. The schema of `euros` converts them to cents. */
export type Type =
  | { readonly is: 'integer' | 'big' | 'float' | 'boolean' | 'text' | 'time' | 'choice' | 'euros' }
  | { readonly is: 'list' | 'map' | 'nullable' | 'textOr'; readonly of: Type }
  | ObjectType
  | { readonly is: 'union'; readonly members: readonly ObjectType[]; readonly differ: Difference };

export interface ObjectType {
  readonly is: 'object';
  readonly name: string;
  readonly fields: readonly Field[];
}

/** What tells the members of a union apart. With `optional`, only a class or a null does. */
type Difference = 'tag' | 'required' | 'optional' | 'nothing';

/**
 * A missing field is null (`optional`), 7 (`constant`), or the name of its object (`tag`). `random` and `clock` generate a
 * text that begins with the role of the peer.
 */
export interface Field {
  readonly name: string;
  readonly type: Type;
  readonly mode: 'required' | 'optional' | 'constant' | 'tag' | 'random' | 'clock';
  /** Whether the name of Python's attribute is another one. */
  readonly hasAlias: boolean;
}

/** A value is JSON. A `big` is a string, a `time` has Unix milliseconds, and `$` is the name of an object's type. */
export interface Case {
  readonly type: Type;
  readonly value: unknown;
}

const SCALARS = ['integer', 'big', 'float', 'boolean', 'text', 'time', 'choice', 'euros'] as const;
const MODES = ['required', 'optional', 'constant', 'random', 'clock'] as const;
const UNIONS = ['tag', 'required', 'optional', 'nothing'] as const;

/** The outermost part of a case. */
export const KINDS = [
  ...SCALARS,
  ...(['list', 'map', 'nullable text', 'nullable', 'textOr', 'object with euros'] as const),
  ...MODES.map((mode) => `${mode} field` as const),
  ...UNIONS.map((differ) => `union by ${differ}` as const),
];
type Kind = (typeof KINDS)[number];

const TEXTS = ['Book Rome', '', 'null', '42', 'true', '"quoted"', '[1]', '{"a":1}', ' é\u2028😀\n', 'a\\b\0'];
const KEYS = ['a', 'two words', '1', 'é', ''];

/** The same seed gives the same case. */
export function caseOf(seed: number, kind: Kind): Case {
  const generator = new Generator(seed * KINDS.length + KINDS.indexOf(kind));
  const type = generator.type(kind, 0);
  return { type, value: generator.value(type, 0) };
}

class Generator {
  private readonly random: SeededRandom;
  private names = 0;

  constructor(seed: number) {
    this.random = new SeededRandom(seed);
  }

  type(kind: Kind, depth: number): Type {
    const mode = MODES.find((one) => kind === `${one} field`);
    const differ = UNIONS.find((one) => kind === `union by ${one}`);
    if (mode)
      return this.object([this.field(mode, depth), ...this.some(() => this.field(this.pick(MODES), depth))]);
    if (differ) return this.union(differ);
    if (kind === 'object with euros') return this.object([this.field('required', depth, { is: 'euros' })]);
    if (kind === 'nullable text') return { is: 'nullable', of: { is: 'text' } };
    if (kind === 'textOr')
      return { is: kind, of: this.pick<Type>([{ is: 'integer' }, { is: 'list', of: { is: 'integer' } }]) };
    if (kind === 'list' || kind === 'map' || kind === 'nullable') return { is: kind, of: this.inner(depth) };
    return { is: SCALARS.find((one) => one === kind)! };
  }

  value(type: Type, depth: number): unknown {
    const inner = (of: Type): unknown => this.value(of, depth + 1);
    switch (type.is) {
      case 'integer':
        return this.pick([0, -1, 42, Number.MAX_SAFE_INTEGER]);
      case 'big':
        return this.pick(['9007199254740993', '-9223372036854775807']);
      case 'float':
        return this.pick([0.1, -2.5, 3, 1e-7, 1e300, this.random.float()]);
      case 'boolean':
        return this.random.chance(0.5);
      case 'text':
        return this.pick(TEXTS);
      case 'time':
        return this.random.below(2e12);
      case 'choice':
        return this.pick(['yes', 'null', '1']);
      case 'euros':
        return 1 + this.random.below(9);
      case 'list':
        return this.some(() => inner(type.of));
      case 'map':
        return Object.fromEntries(this.some(() => [this.pick(KEYS), inner(type.of)]));
      case 'nullable':
        return this.random.chance(0.25) ? null : inner(type.of);
      case 'textOr':
        return this.random.chance(0.7) ? this.pick(TEXTS) : inner(type.of);
      case 'union':
        return inner(this.pick(type.members));
      case 'object': {
        // The first field of the outermost object is what the case is about.
        const given = type.fields.filter(
          ({ mode }, index) =>
            mode === 'required' || (mode !== 'tag' && depth + index > 0 && this.random.chance(0.4)),
        );
        const entries = given.map((one) => [
          one.name,
          one.mode === 'optional' && this.random.chance(0.4) ? null : inner(one.type),
        ]);
        return { $: type.name, ...Object.fromEntries(entries) };
      }
    }
  }

  /** A refusal would hide the other parts of a case, so the kinds that cause one are rare inside others. */
  private inner(depth: number): Type {
    const kind = this.pick<Kind>(depth < 2 ? KINDS : SCALARS);
    const isRefused = /euros|by nothing|by optional/.test(kind);
    return isRefused && this.random.chance(0.7) ? this.inner(depth) : this.type(kind, depth + 1);
  }

  private union(differ: Difference): Type {
    const shared = this.field('required', 2, { is: 'text' });
    const own = (): Field[] => {
      if (differ === 'tag') return [{ name: 'kind', type: { is: 'text' }, mode: 'tag', hasAlias: false }];
      return differ === 'nothing' ? [] : [this.field(differ, 2, { is: 'integer' })];
    };
    return { is: 'union', differ, members: [0, 1].map(() => this.object([shared, ...own()])) };
  }

  private field(mode: Field['mode'], depth: number, given?: Type): Field {
    const generated: Type | undefined = mode === 'random' || mode === 'clock' ? { is: 'text' } : undefined;
    const type = given ?? generated ?? (mode === 'constant' ? { is: 'integer' } : this.inner(depth));
    return { name: `field${++this.names}`, type, mode, hasAlias: this.random.chance(0.3) };
  }

  private object(fields: Field[]): ObjectType {
    return { is: 'object', name: `Model${++this.names}`, fields };
  }

  private some<T>(create: () => T): T[] {
    return Array.from({ length: this.random.below(4) }, create);
  }

  private pick<T>(choices: readonly T[]): T {
    return choices[this.random.below(choices.length)]!;
  }
}
