import type { Capacity } from '../../../src/wire/documents/capacity.ts';

/** The share that each broker has of the work of all shards. */
export function workShares(documents: readonly Capacity[]): number[] {
  const works = documents.map(({ shards }) => shards.reduce((sum, { work }) => sum + work!.perSecond, 0));
  const total = works.reduce((sum, work) => sum + work, 0);
  return works.map((work) => (total === 0 ? 0 : work / total));
}
