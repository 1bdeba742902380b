import { HubError } from '../../std/errors.ts';

/** The error if the cluster's feature level is below the level that a feature needs. */
export function featureRefusal(level: number, needed: number, field?: string): HubError | undefined {
  if (level >= needed) return undefined;
  const message = `this needs feature level ${needed}, and the cluster has level ${level}; upgrade all brokers, and raise cluster.featureLevel if it is set`;
  return new HubError('precondition', field === undefined ? message : `${field}: ${message}`, { field });
}

/** Throws the {@link featureRefusal}, if there is one. */
export function requireFeature(level: number, needed: number, field?: string): void {
  const refusal = featureRefusal(level, needed, field);
  if (refusal) throw refusal;
}
