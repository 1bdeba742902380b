# For a cluster with one node, such as kind or minikube: one broker, one NATS server, no token.
apiVersion: agenthub.io/v1alpha1
kind: BrokerCluster
metadata:
  name: hub
spec:
  replicas: 1
  pools: [{ name: default, minReplicas: 1, maxReplicas: 3 }]
  # 0.8 cores, with the default request of 500m.
  autoscaling: { targets: { cpuPercent: 160 } }
  # The only copy is flushed before each acknowledgement, so it survives a power failure.
  durability: { replicas: 1, sync: always }
  nats: { managed: { servers: 1, volume: { size: 1Gi, onDelete: Delete } } }
  auth: { anonymous: true }
---
# The manual's commands and Deployments read this Secret. An anonymous cluster has no token, so the value is empty.
# To require a token, remove `auth` above, and delete this Secret: the operator then creates its own.
apiVersion: v1
kind: Secret
metadata:
  name: hub-agent-token
stringData: { token: '' }
