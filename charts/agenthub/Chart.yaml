apiVersion: v2
name: agenthub
description: An autoscaling message broker for AI agents
type: application
version: 0.9.0
appVersion: 0.9.0
kubeVersion: '>=1.30.0-0'
keywords: [agents, broker, nats]
