/** A user ID of the kind that OpenShift assigns. No image knows it. */
export const ASSIGNED_ID = 1_000_680_000;

/**
 * An admission policy that gives pods without IDs what OpenShift's `restricted-v2` would: an arbitrary user and
 * `fsGroup`, and no `runAsGroup`.
 */
export const ASSIGN_IDS = `
apiVersion: admissionregistration.k8s.io/v1beta1
kind: MutatingAdmissionPolicy
metadata: { name: assign-ids }
spec:
  reinvocationPolicy: Never
  matchConstraints:
    resourceRules: [{ apiGroups: [''], apiVersions: [v1], operations: [CREATE], resources: [pods] }]
  matchConditions:
    - name: without-ids
      expression: '[object.spec.securityContext].all(c, !has(c.runAsUser) && !has(c.runAsGroup) && !has(c.fsGroup))'
  mutations:
    - patchType: ApplyConfiguration
      applyConfiguration:
        expression: >
          Object{spec: Object.spec{
            securityContext: Object.spec.securityContext{runAsUser: ${ASSIGNED_ID}, fsGroup: ${ASSIGNED_ID}}
          }}
---
apiVersion: admissionregistration.k8s.io/v1beta1
kind: MutatingAdmissionPolicyBinding
metadata: { name: assign-ids }
spec: { policyName: assign-ids }
`;
