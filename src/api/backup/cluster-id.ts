import { hash } from 'node:crypto';

/** Identifies the stored data of a cluster, without revealing the secret generation of its log. */
export function clusterIdOf(log: { readonly generation: string }): string {
  return hash('sha256', log.generation).slice(0, 12);
}
