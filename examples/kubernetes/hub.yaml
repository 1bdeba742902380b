# A small cluster that accepts service accounts, and the token of KEDA from the Secret hub-tokens.
apiVersion: agenthub.io/v1alpha1
kind: BrokerCluster
metadata:
  name: hub
spec:
  replicas: 1
  pools: [{ name: default, minReplicas: 1, maxReplicas: 3 }]
  # 0.8 cores, with the default request of 500m.
  autoscaling: { targets: { cpuPercent: 160 } }
  durability: { replicas: 1, sync: always }
  nats: { managed: { servers: 1, volume: { size: 1Gi, onDelete: Delete } } }
  auth:
    serviceAccounts: {}
    tokens: { secretName: hub-tokens }
    policy: { secretName: hub-policy }
---
apiVersion: v1
kind: Secret
metadata:
  name: hub-policy
stringData:
  policy.yaml: |
    rules:
      - name: summarizers
        who: ['serviceaccount:agents/summarizer']
        be: ['summarizer-*']
        work: ['type:summarize']
      - name: shouters
        who: ['serviceaccount:agents/shouter']
        be: ['shouter-*']
        work: ['type:shout']
      - name: autoscaler # sees agents and their demand, but no tasks
        who: ['token:keda']
        admin: [listAgents]
---
# With TLS, don't add the parameter `ca` here: KEDA ignores it with a bearer token. See docs/operating/autoscaling.md#tls.
apiVersion: keda.sh/v1alpha1
kind: TriggerAuthentication
metadata:
  name: hub
spec:
  secretTargetRef: [{ parameter: token, name: hub-tokens, key: keda }]
