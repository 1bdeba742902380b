# The cluster of docs/start/kind.md. It scales at a load that every laptop can produce, so it is not for production.
apiVersion: agenthub.io/v1alpha1
kind: BrokerCluster
metadata:
  name: hub
spec:
  replicas: 1
  pools:
    - name: default
      minReplicas: 1
      maxReplicas: 3
      resources:
        requests: { cpu: 100m, memory: 256Mi }
        limits: { memory: 512Mi }
  autoscaling:
    # CPU and memory are ignored, because their usage depends on the machine.
    targets: { tasksPerSecond: 40, cpuPercent: 0, memoryPercent: 0 }
    intervalSeconds: 5
    scaleDown:
      stabilizationWindowSeconds: 30
      policies: [{ type: Pods, value: 1, periodSeconds: 20 }]
  durability: { replicas: 1, sync: always }
  nats:
    managed:
      servers: 1
      volume: { size: 2Gi, onDelete: Delete }
      resources:
        requests: { cpu: 100m, memory: 256Mi }
        limits: { memory: 512Mi }
  # The operator creates these objects once the Prometheus Operator is installed.
  monitoring:
    intervalSeconds: 10
    serviceMonitor: { enabled: true, labels: { release: prometheus } }
    prometheusRule: { enabled: true, labels: { release: prometheus } }
