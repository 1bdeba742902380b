# For production: three copies of every task on three NATS servers, and two to six brokers.
cluster:
  spec:
    replicas: 2
    durability: { sync: always }
    nats:
      managed:
        volume: { size: 20Gi }
        resources:
          requests: { cpu: 500m, memory: 1Gi }
          limits: { memory: 2Gi }
    pools:
      - name: default
        minReplicas: 2
        maxReplicas: 6
        resources:
          requests: { cpu: '1', memory: 1Gi }
          limits: { memory: 1Gi }
    autoscaling:
      targets: { cpuPercent: 80 }
