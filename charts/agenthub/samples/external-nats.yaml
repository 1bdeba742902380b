# Brokers on existing NATS servers, which need JetStream, max_payload: 8MB and sync_interval: always. The Secret holds
# the output of `nsc generate creds`.
apiVersion: agenthub.io/v1alpha1
kind: BrokerCluster
metadata:
  name: hub
spec:
  durability: { sync: always }
  nats:
    external:
      servers: ['nats-0.nats.messaging.svc:4222', 'nats-1.nats.messaging.svc:4222', 'nats-2.nats.messaging.svc:4222']
      credentials: { secretName: nats-agenthub }
      tls: { ca: { secretName: nats-ca } }
