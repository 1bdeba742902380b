# Written by tools/generate-alerts.ts from operator/plan/resources/alerts.ts; make generate writes it again.
groups:
  - name: agenthub.operator
    rules:
      - alert: AgentHubOperatorNotLeading
        expr: max(agenthub_operator_leading or vector(0)) == 0
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: No operator is active
          description: Brokers keep serving, but nothing is scaled, replaced or repaired.
          runbook_url: docs/runbook.md#agenthuboperatornotleading
      - alert: AgentHubReconcileFails
        expr: sum(rate(agenthub_operator_reconciles_total{result!="ok"}[10m])) by (result) > 0
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: The operator can not update a cluster
          description: Its attempts have failed with {{ $labels.result }} for a quarter of an hour.
          runbook_url: docs/runbook.md#agenthubreconcilefails
      - alert: AgentHubDegraded
        expr: max by (namespace, cluster) (agenthub_operator_condition{condition="Degraded"}) == 1
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: A BrokerCluster is degraded
          description: "`kubectl -n {{ $labels.namespace }} describe bc {{ $labels.cluster }}` says why."
          runbook_url: docs/runbook.md#agenthubdegraded
      - alert: AgentHubCapacityStale
        expr: max by (namespace, cluster) (agenthub_operator_condition{condition="CapacityStale"}) == 1
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: A broker does not report its load
          description: The operator can not read /capacity of a broker of {{ $labels.cluster }}. Until it can, it removes none.
          runbook_url: docs/runbook.md#agenthubcapacitystale
      - alert: AgentHubDrainOverdue
        expr: min by (namespace, cluster, pool) (agenthub_operator_drain_left_seconds) < 0
        for: 1m
        labels:
          severity: warning
        annotations:
          summary: A broker is still being drained after its deadline
          description: A broker of {{ $labels.cluster }} could not hand over everything in time. drain.onTimeout is Hold, so it stays.
          runbook_url: docs/runbook.md#agenthubdrainoverdue
