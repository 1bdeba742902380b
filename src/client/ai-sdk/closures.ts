/** Finds state in closures, from the source text of a tool and of its helper functions. Pure. */
import { types } from 'node:util';
import { isObject } from './stored-values.ts';

export type Callback = (...args: never[]) => unknown;

/** The variables around a function. Those of its module belong to no task. */
export interface Variables {
  readonly ofFunctions: ReadonlyMap<string, unknown>;
  readonly ofModule: ReadonlyMap<string, unknown>;
}

const TEXT_OR_COMMENT = /"(?:\\.|[^"\\\n])*"|'(?:\\.|[^'\\\n])*'|`[^`]*`|\/\/.*|\/\*[^]*?\*\//g;
const PLACEHOLDER = /(?<=\$\{)[^}]*/g;
const NAME = /(?<![\w$]|(?<!\.)\.)[A-Za-z_$][\w$]*(?![\w$:])/g;
/** Clients of databases also have these methods, so they count only for a map or a set. */
const COLLECTION_CHANGE = /(?<![\w$.])([\w$.]+)\.(?:set|add|delete|clear)\(/g;
const CALL = /(?<![\w$.])([\w$]+)\((?=([^(){}[\]]*))/g;
const PARAMETERS = /^[^(=]*\(([\w$,\s]*)/;
const CHANGE =
  /(?<![\w$.])([A-Za-z_$][\w$]*)(?:\.[\w$]+|\[[^\]]*\])*(?:\s*[-+]?=(?![=>])|\+\+|--|\.(?:push|pop|shift|unshift|splice)\()/g;
const DECLARATION =
  /\b(?:const|let|var)\b[^=;]*?(?=[=;]|\bof\b)|(?:^[^(=]*|\bfunction\b[^(]*)\([^()]*\)|(?:\([^()]*\)|[\w$]+)\s*=>|,\s*[\w$]+\s*=(?!=)/g;

/** The name of an outer variable that the function changes, other than in a field with a `declared` name. */
export function changedVariable(
  callback: Callback,
  declared: ReadonlySet<string> = new Set(),
  { ofFunctions, ofModule }: Variables = { ofFunctions: new Map(), ofModule: new Map() },
): string | undefined {
  const visited = new Set<unknown>();
  const isUndeclared = (text: string): boolean => !text.split(/[^\w$]+/).some((name) => declared.has(name));
  // A minifier joins declarations, which hides some local variables from DECLARATION.
  const exists = (name: string): boolean =>
    ofModule.size === 0 || ofFunctions.has(name) || ofModule.has(name) || name in globalThis;

  /** @param passed the outer variables that the function gets as arguments */
  function* changesOf(
    current: Callback,
    passed: (string | undefined)[],
    isOfModule: boolean,
  ): Generator<string> {
    visited.add(current);
    const code = current
      .toString()
      .replace(TEXT_OR_COMMENT, (text) => text.match(PLACEHOLDER)?.join(';') ?? '0');
    const local = new Set(code.match(DECLARATION)?.join(' ').match(NAME));
    const parameters = listOf(PARAMETERS.exec(code)?.[1]);
    const outerOf = (name: string): string | undefined => {
      if (local.has(name)) return passed[parameters.indexOf(name)];
      return !isOfModule && ofFunctions.has(name) ? name : undefined;
    };
    for (const [text, name = ''] of code.matchAll(CHANGE)) {
      // An assignment to a parameter does not change the argument.
      if (local.has(name) && !/[.[]/.test(text)) continue;
      const outer = current === callback && !local.has(name) && exists(name) ? name : outerOf(name);
      if (outer && isUndeclared(text)) yield outer;
    }
    for (const [, path = ''] of code.matchAll(COLLECTION_CHANGE)) {
      const [name = '', ...fields] = path.split('.');
      const outer = outerOf(name);
      if (outer && isUndeclared(path) && isCollection(fields.reduce(fieldOf, ofFunctions.get(outer))))
        yield outer;
    }
    for (const [, name = '', list] of code.matchAll(CALL)) {
      const outer = outerOf(name);
      const helper = outer ? ofFunctions.get(outer) : !local.has(name) && ofModule.get(name);
      if (typeof helper === 'function' && !visited.has(helper))
        yield* changesOf(helper as Callback, listOf(list).map(outerOf), !outer);
    }
  }

  return changesOf(callback, [], false).find(isUndeclared);
}

function listOf(text = ''): string[] {
  return text.split(',').map((item) => item.trim());
}

/** Calls no getter. */
function fieldOf(owner: unknown, name: string): unknown {
  return isObject(owner) ? Object.getOwnPropertyDescriptor(owner, name)?.value : undefined;
}

function isCollection(value: unknown): boolean {
  return types.isMap(value) || types.isSet(value);
}
