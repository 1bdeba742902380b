# The minimum: two brokers, three NATS servers with 10 GiB each, and a token for agents in the Secret hub-agent-token.
apiVersion: agenthub.io/v1alpha1
kind: BrokerCluster
metadata:
  name: hub
spec: {}
