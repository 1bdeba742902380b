type Json = Readonly<Record<string, unknown>>;

/**
 * Merge keys. List items are identified by the first entry whose property all items have. If the entry names a second
 * property, items that differ in it are distinct.
 */
const KEYS = [
  ['mountPath'],
  ['devicePath'],
  ['name'],
  ['containerPort', 'protocol'],
  ['topologyKey', 'whenUnsatisfiable'],
] as const;

/**
 * Merges `patch` into `base`, like a strategic merge patch without a schema:
 *
 * - Objects are merged member by member, and `null` removes a member.
 * - Lists whose items all have a `name`, or another of the {@link KEYS}, are merged item by item. New items come last, and
 *   `$patch: delete` in an item removes it.
 * - Everything else is replaced.
 */
export function strategicMerge<T>(base: T, patch: unknown): T {
  return merge(base, patch) as T;
}

function merge(base: unknown, patch: unknown): unknown {
  if (isObject(base) && isObject(patch)) return mergeObjects(base, patch);
  if (Array.isArray(patch)) return mergeLists(Array.isArray(base) ? base : [], patch);
  return isObject(patch) ? mergeObjects({}, patch) : patch;
}

function mergeObjects(base: Json, patch: Json): Json {
  const result: Record<string, unknown> = { ...base };
  for (const [name, value] of Object.entries(patch)) {
    if (value === null) delete result[name];
    else result[name] = merge(Object.hasOwn(result, name) ? result[name] : undefined, value);
  }
  return result;
}

function mergeLists(base: readonly unknown[], patch: readonly unknown[]): readonly unknown[] {
  const key = KEYS.find(([name]) =>
    [...base, ...patch].every((item) => isObject(item) && isScalar(item[name])),
  );
  if (key === undefined) return base.length === 0 ? patch : mergeLists([], patch);
  const [name, second] = key;
  const items = [...(base as readonly Json[])];
  for (const { $patch, ...item } of patch as readonly Json[]) {
    const found = items.findIndex(
      (other) => other[name] === item[name] && (second === undefined || agree(other[second], item[second])),
    );
    const at = found === -1 ? items.length : found;
    if ($patch === 'delete') items.splice(at, 1);
    else items[at] = mergeObjects($patch === 'replace' ? {} : (items[at] ?? {}), item);
  }
  return items;
}

function agree(one: unknown, other: unknown): boolean {
  return one === undefined || other === undefined || one === other;
}

function isObject(value: unknown): value is Json {
  return typeof value === 'object' && value !== null && !Array.isArray(value);
}

function isScalar(value: unknown): boolean {
  return typeof value === 'string' || typeof value === 'number';
}
