import type { KubeObject } from '../../api/object.ts';
import type { BrokerClusterSpec } from '../../api/spec.ts';
import { UNPROTECTED_ADMINISTRATION } from '../../api/spec/expose.ts';
import type { Condition } from '../../api/status.ts';
import type { Context } from '../context.ts';
import { isOfExposure } from '../context.ts';
import type { Blocker } from '../status/conditions.ts';
import { exposesAdministration } from './administration.ts';

/** The status of a Gateway API route, with the fields that the operator reads. */
interface RouteStatus {
  readonly parents?: readonly {
    readonly parentRef: { readonly name: string };
    readonly conditions?: readonly Condition[];
  }[];
}

/** Reports that the operator can't manage the kinds that `spec.expose` needs. */
export function unavailableKinds({ cluster, kinds }: Context): readonly Blocker[] {
  const { gateway, ingress } = cluster.spec.expose ?? {};
  if (gateway !== undefined && !kinds.gatewayRoutes) {
    const message =
      "spec.expose.gateway: the operator can't list HTTPRoutes and GRPCRoutes (gateway.networking.k8s.io/v1); install " +
      'the Gateway API CRDs, and apply the roles of the current chart';
    return [{ reason: 'GatewayApiUnavailable', message }];
  }
  if (ingress !== undefined && !kinds.ingress) {
    const message =
      "spec.expose.ingress: the operator can't list Ingresses; apply the roles of the current chart";
    return [{ reason: 'IngressUnavailable', message }];
  }
  return [];
}

/** Reports the routes whose current generation a Gateway has rejected. */
export function rejectedRoutes(children: readonly KubeObject[]): readonly Blocker[] {
  return children.filter(isOfExposure).flatMap(({ kind, metadata, status }) => {
    const { parents = [] } = (status ?? {}) as RouteStatus;
    // With a listener for each host, a route is accepted by only one of a Gateway's listeners.
    return [...Map.groupBy(parents, ({ parentRef }) => parentRef.name)].flatMap(([gateway, listeners]) => {
      const acceptances = listeners
        .flatMap(({ conditions = [] }) => conditions)
        .filter(
          ({ type, observedGeneration }) => type === 'Accepted' && observedGeneration === metadata.generation,
        );
      const [first] = acceptances;
      if (first === undefined || acceptances.some((one) => one.status !== 'False')) return [];
      const message = `Gateway ${gateway} rejects ${kind} ${metadata.name} (${first.reason}); see kubectl describe ${kind.toLowerCase()} ${metadata.name}`;
      return [{ reason: 'RouteNotAccepted', message }];
    });
  });
}

/** Reports a refused `expose.http.administration`. The API server refuses it first, unless its CRD lacks the rule. */
export function refusedAdministration(spec: BrokerClusterSpec): readonly Blocker[] {
  if (spec.expose?.http?.administration !== true || exposesAdministration(spec)) return [];
  const message = `spec.expose.http.administration ${UNPROTECTED_ADMINISTRATION}. Administration is not exposed until this is fixed`;
  return [{ reason: 'AdministrationUnprotected', message }];
}
