# For many tasks: 64 shards, six to thirty-two brokers, early scaling, larger batches. NATS needs fast volumes: name
# their storage class below.
cluster:
  spec:
    replicas: 6
    shards: 64
    nats:
      managed:
        volume:
          size: 200Gi
          # storageClassName: fast-ssd
        topology: { strict: true, spread: [kubernetes.io/hostname] }
        resources:
          requests: { cpu: '4', memory: 8Gi }
          limits: { memory: 12Gi }
    pools:
      - name: default
        minReplicas: 6
        maxReplicas: 32
        # Name your busy capabilities here, so that each can use all brokers. These rules replace any that were set with
        # `agenthub placement set`.
        # rules: [{ taskTypes: 'ocr-*', spread: auto }]
        topology: { strict: true, spread: [kubernetes.io/hostname] }
        resources:
          requests: { cpu: 1500m, memory: 4Gi }
          limits: { memory: 4Gi }
    autoscaling:
      targets: { tasksPerSecond: 40000, cpuPercent: 50 }
    config:
      limits: { batchTasks: 50000, window: 16384 }
      grpc: { maxMessageBytes: 16MiB }
operator:
  replicas: 2
