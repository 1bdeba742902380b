# Up to four Jobs that run a command for each task, and exit when no task is left. Replace REGISTRY with your registry.
apiVersion: v1
kind: ServiceAccount
metadata:
  name: shouter
automountServiceAccountToken: false
---
apiVersion: keda.sh/v1alpha1
kind: ScaledJob
metadata:
  name: shouter
spec:
  maxReplicaCount: 4
  pollingInterval: 2
  rollout: { strategy: gradual } # a change of this object leaves running Jobs alone
  triggers:
    - type: metrics-api
      authenticationRef: { name: hub }
      metadata:
        url: http://hub.agents.svc:8080/v1/mailboxes/type:shout/demand
        valueLocation: demand
        targetValue: '1' # the concurrency of one Job
        authMode: bearer
  jobTargetRef:
    template:
      spec:
        serviceAccountName: shouter
        restartPolicy: Never
        terminationGracePeriodSeconds: 600 # longer than --grace, for a node that is drained
        containers:
          - name: agent
            image: REGISTRY/agenthub:dev
            args:
              - work
              - type:shout
              - --agent=$(POD_NAME)
              - --concurrency=1
              - --grace=570s # longer than the longest task
              - --exit-when-idle
              - --exec=tr a-z A-Z
            env:
              - { name: POD_NAME, valueFrom: { fieldRef: { fieldPath: metadata.name } } }
              - { name: AGENTHUB_CLIENT_HOST, value: hub }
              - { name: AGENTHUB_CLIENT_TOKEN_FILE, value: /var/run/agenthub/token }
            volumeMounts: [{ name: hub-token, mountPath: /var/run/agenthub, readOnly: true }]
            resources:
              requests: { cpu: 50m, memory: 128Mi }
              limits: { memory: 256Mi }
            securityContext:
              runAsNonRoot: true
              allowPrivilegeEscalation: false
              readOnlyRootFilesystem: true
              capabilities: { drop: [ALL] }
              seccompProfile: { type: RuntimeDefault }
        volumes:
          - name: hub-token
            projected:
              sources: [{ serviceAccountToken: { audience: agenthub, expirationSeconds: 3600, path: token } }]
