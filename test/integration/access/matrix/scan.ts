import type { Document } from './call.ts';
import { classesOf } from './fields.ts';
import type { Marker } from './markers.ts';
import { markersIn } from './markers.ts';
import type { Shape } from './shapes.ts';

/** A value in a response. */
export interface Finding {
  /** Such as `tasks.failures.stack`. */
  readonly path: string;
  /** The classes of the innermost field on the path that has any. Undefined in a document without a shape. */
  readonly classes: readonly string[] | undefined;
  readonly markers: readonly Marker[];
  /** The schema of the response does not have this field. */
  readonly isUndeclared?: boolean;
}

/** Lists the values of a document. The keys of maps are scanned too. `references` stand for markers. */
export function scan({ value, shape }: Document, references: ReadonlyMap<string, string>): Finding[] {
  const findings: Finding[] = [];
  const walk = (inner: unknown, at: Shape | undefined, path: string, classes: Finding['classes']): void => {
    if (Array.isArray(inner)) for (const element of inner) walk(element, at, path, classes);
    else if (typeof inner !== 'object' || inner === null) {
      const markers = typeof inner === 'string' ? markersIn(references.get(inner) ?? inner) : [];
      if (inner !== '' && inner !== null) findings.push({ path, classes, markers });
    } else
      for (const [key, child] of Object.entries(inner)) {
        const below = path ? `${path}.${key}` : key;
        if (!at) walk(key, undefined, path, classes);
        else if (!at.fields.has(key))
          findings.push({ path: below, classes, markers: [], isUndeclared: true });
        walk(child, at?.fields.get(key), below, (at && classesOf(at.name, key)) ?? classes);
      }
  };
  walk(value, shape, '', shape && []);
  return findings;
}
