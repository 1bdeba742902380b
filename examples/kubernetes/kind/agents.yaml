# Two named agents. Each waits for the cluster to start, and then runs a shell command for every task in its mailbox.
apiVersion: apps/v1
kind: Deployment
metadata:
  name: shouter
spec:
  selector:
    matchLabels: { app: shouter }
  template:
    metadata:
      labels: { app: shouter }
    spec:
      containers:
        - name: agent
          image: agenthub:dev
          command:
            - sh
            - -c
            - |
              until agenthub agents; do sleep 5; done
              exec agenthub work shouter --exec 'tr a-z A-Z'
          env:
            - { name: AGENTHUB_CLIENT_HOST, value: hub }
            - name: AGENTHUB_CLIENT_TOKEN
              valueFrom: { secretKeyRef: { name: hub-agent-token, key: token } }
          resources:
            requests: { cpu: 50m, memory: 128Mi }
            limits: { memory: 256Mi }
---
apiVersion: apps/v1
kind: Deployment
metadata:
  name: counter
spec:
  selector:
    matchLabels: { app: counter }
  template:
    metadata:
      labels: { app: counter }
    spec:
      containers:
        - name: agent
          image: agenthub:dev
          command:
            - sh
            - -c
            - |
              until agenthub agents; do sleep 5; done
              exec agenthub work counter --exec 'wc -w'
          env:
            - { name: AGENTHUB_CLIENT_HOST, value: hub }
            - name: AGENTHUB_CLIENT_TOKEN
              valueFrom: { secretKeyRef: { name: hub-agent-token, key: token } }
          resources:
            requests: { cpu: 50m, memory: 128Mi }
            limits: { memory: 256Mi }
