import type { Context } from '../context.ts';
import { nameOf } from '../context.ts';
import { child } from './child.ts';
import type { Child } from './child.ts';

/** The service account of all pods. It has no RBAC permissions, and its token is not mounted automatically. */
export function serviceAccount({ cluster }: Context): Child {
  const identity = {
    apiVersion: 'v1',
    kind: 'ServiceAccount',
    name: nameOf.account(cluster),
    component: 'broker',
  } as const;
  return child(cluster, identity, { automountServiceAccountToken: false });
}
