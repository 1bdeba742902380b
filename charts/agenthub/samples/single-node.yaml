# For a cluster with one node, such as kind or minikube: one broker, and one NATS server.
apiVersion: agenthub.io/v1alpha1
kind: BrokerCluster
metadata:
  name: hub
spec:
  replicas: 1
  pools: [{ name: default, minReplicas: 1, maxReplicas: 3 }]
  # The only copy is flushed before each acknowledgement, so it survives a power failure.
  durability: { replicas: 1, sync: always }
  nats: { managed: { servers: 1, volume: { size: 1Gi, onDelete: Delete } } }
