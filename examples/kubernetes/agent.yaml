# The Python agent, with 0 to 4 pods. Replace REGISTRY with your registry.
apiVersion: v1
kind: ServiceAccount
metadata:
  name: summarizer
automountServiceAccountToken: false
---
apiVersion: apps/v1
kind: Deployment
metadata:
  name: summarizer
spec:
  # No `replicas`, because applying this file again would overwrite the number that KEDA has chosen.
  selector:
    matchLabels: { app: summarizer }
  template:
    metadata:
      labels: { app: summarizer }
    spec:
      serviceAccountName: summarizer
      terminationGracePeriodSeconds: 600 # longer than --grace
      # Keeps Python from being PID 1, which would ignore a SIGTERM that arrives during its imports.
      shareProcessNamespace: true
      containers:
        - name: agent
          image: REGISTRY/summarizer:1
          # More than twice the longest step, such as a model call. Without steps, more than the longest task.
          args: ['summarizer:app', --agent=$(POD_NAME), --grace=570s]
          env:
            - { name: POD_NAME, valueFrom: { fieldRef: { fieldPath: metadata.name } } }
            - { name: AGENTHUB_CLIENT_HOST, value: hub }
            - { name: AGENTHUB_CLIENT_TOKEN_FILE, value: /var/run/agenthub/token }
          volumeMounts: [{ name: hub-token, mountPath: /var/run/agenthub, readOnly: true }]
          resources:
            requests: { cpu: 50m, memory: 64Mi }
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
---
apiVersion: keda.sh/v1alpha1
kind: ScaledObject
metadata:
  name: summarizer
spec:
  scaleTargetRef: { name: summarizer }
  minReplicaCount: 0
  maxReplicaCount: 4
  pollingInterval: 2 # the longest wait until the first pod is created, in seconds
  cooldownPeriod: 60 # seconds without demand until the last pod is removed
  triggers:
    - type: metrics-api
      authenticationRef: { name: hub }
      metadata:
        url: http://hub.agents.svc:8080/v1/mailboxes/type:summarize/demand
        valueLocation: demand
        targetValue: '1' # the concurrency of one pod
        authMode: bearer
