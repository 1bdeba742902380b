# Like minimal.yaml, but the capability `support` can use every broker that the operator adds. Name your busy capability here.
# Its tasks then have no common order. Tasks with the same serial key, such as the turns of a chat, still run in order.
apiVersion: agenthub.io/v1alpha1
kind: BrokerCluster
metadata:
  name: hub
spec:
  pools:
    - name: default
      rules: [{ taskTypes: support, spread: auto }]
  # 0.8 cores, with the default request of 500m.
  autoscaling: { targets: { cpuPercent: 160 } }
