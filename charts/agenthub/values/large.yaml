# For many agents: 32 shards, three to sixteen brokers with a core each, on different nodes.
cluster:
  spec:
    replicas: 3
    shards: 32
    durability: { sync: always }
    nats:
      managed:
        volume: { size: 100Gi }
        topology: { strict: true, spread: [kubernetes.io/hostname] }
        resources:
          requests: { cpu: '2', memory: 4Gi }
          limits: { memory: 6Gi }
    pools:
      - name: default
        minReplicas: 3
        maxReplicas: 16
        # Name your busy capabilities here, so that each can use all brokers. These rules replace any that were set with
        # `agenthub placement set`.
        # rules: [{ taskTypes: 'ocr-*', spread: auto }]
        topology: { strict: true, spread: [kubernetes.io/hostname] }
        resources:
          requests: { cpu: '1', memory: 2Gi }
          limits: { memory: 2Gi }
    autoscaling:
      # Agents with their own connections get brokers sooner: see docs/operating/tuning.md#many-agents.
      targets: { agents: 20000, cpuPercent: 80 }
operator:
  replicas: 2
