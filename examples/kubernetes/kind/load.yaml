# Sends 100 tasks a second to 64 agents of its own, for an hour or until SIGTERM. Then it reports whether any was lost.
apiVersion: v1
kind: Pod
metadata:
  name: load
spec:
  restartPolicy: Never
  containers:
    - name: load
      image: agenthub:dev
      command:
        - sh
        - -c
        - |
          until agenthub task publish shouter 'ready?' --wait >/dev/null; do sleep 5; done
          exec agenthub bench --rate=100 --agents=64 --mailboxes=64 --sessions=6 --duration=1h
      env:
        - { name: AGENTHUB_CLIENT_HOST, value: hub }
        - name: AGENTHUB_CLIENT_TOKEN
          valueFrom: { secretKeyRef: { name: hub-agent-token, key: token } }
      resources:
        requests: { cpu: 100m, memory: 128Mi }
        limits: { memory: 512Mi }
