# To try it out, or for a team: one NATS server, one to three brokers. If its only volume is lost, so are all tasks.
cluster:
  spec:
    replicas: 1
    # The only copy is flushed before each acknowledgement, so it survives a power failure.
    durability: { replicas: 1, sync: always }
    nats:
      managed:
        servers: 1
        volume: { size: 5Gi }
        resources:
          requests: { cpu: 100m, memory: 256Mi }
          limits: { memory: 512Mi }
    pools:
      - name: default
        minReplicas: 1
        maxReplicas: 3
        resources:
          requests: { cpu: 250m, memory: 256Mi }
          limits: { memory: 512Mi }
    autoscaling:
      # 0.8 cores. That is above the request, so the node must have CPU time to spare.
      targets: { cpuPercent: 320 }
