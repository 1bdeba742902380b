# Three pools: one for the billing agents, one for work that needs much memory, and the default one for everything else.
apiVersion: agenthub.io/v1alpha1
kind: BrokerCluster
metadata:
  name: hub
spec:
  pools:
    - name: default
    - name: billing
      rules:
        - agents: 'billing-*'
        - range: { prefix: account_, first: 1, last: 1000 }
    - name: documents
      rules:
        - taskTypes: 'ocr-*'
          spread: auto
      resources:
        requests: { cpu: '1', memory: 4Gi }
        limits: { memory: 4Gi }
  # 0.8 cores, with the default request of 500m.
  autoscaling: { targets: { cpuPercent: 160 } }
