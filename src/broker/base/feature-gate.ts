import { HubError } from '../../std/errors.ts';

/** Throws if the cluster's feature level is below the level that a feature needs. */
export function requireFeature(level: number, needed: number, field: string): void {
  if (level >= needed) return;
  const message = `${field}: this needs feature level ${needed}, and the cluster has level ${level}; upgrade all brokers, and raise cluster.featureLevel if it is set`;
  throw new HubError('precondition', message, { field });
}
