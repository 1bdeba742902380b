# With encryption, your own tokens, a load balancer for agents outside Kubernetes, and monitoring by Prometheus.
apiVersion: agenthub.io/v1alpha1
kind: BrokerCluster
metadata:
  name: hub
spec:
  replicas: 3
  pools:
    - name: default
      minReplicas: 3
      maxReplicas: 8
      # Name your busy capabilities here, so that each can use all brokers.
      rules: [{ taskTypes: 'ocr-*', spread: auto }]
      resources:
        requests: { cpu: '1', memory: 1Gi }
        limits: { memory: 1Gi }
  autoscaling: { targets: { cpuPercent: 80 } }
  durability: { replicas: 3, sync: always }
  tls: { secretName: hub-tls }
  auth:
    tokens: { secretName: hub-tokens }
    adminTokens: { secretName: hub-admin-tokens }
  # Agents outside can reach only the load balancer, not individual brokers.
  service: { type: LoadBalancer, advertise: false }
  monitoring:
    # kube-prometheus-stack selects these objects by the name of its Helm release.
    serviceMonitor: { enabled: true, labels: { release: prometheus } }
    prometheusRule: { enabled: true, labels: { release: prometheus } }
  networkPolicy:
    http:
      - namespaceSelector: { matchLabels: { kubernetes.io/metadata.name: monitoring } }
      # The operator, in whatever namespace it runs.
      - namespaceSelector: {}
        podSelector: { matchLabels: { app.kubernetes.io/name: agenthub-operator } }
