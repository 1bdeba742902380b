# Written by tools/generate-alerts.ts from operator/plan/resources/alerts.ts; make generate writes it again.
groups:
  - name: agenthub.brokers
    rules:
      - alert: AgentHubBrokerDown
        expr: up{job=~".*agenthub.*"} == 0
        for: 2m
        labels:
          severity: warning
        annotations:
          summary: A broker does not answer
          description: "{{ $labels.instance }} has not answered for two minutes. Other brokers serve its shards."
          runbook_url: docs/runbook.md#agenthubbrokerdown
      - alert: AgentHubNoBroker
        expr: sum by (namespace, service, job) (up{job=~".*agenthub.*"}) == 0
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: No broker answers
          description: No broker of the cluster has answered for a minute. Agents are not served.
          runbook_url: docs/runbook.md#agenthubnobroker
      - alert: AgentHubAgentsUnserved
        expr: max by (namespace, service, job) (agenthub_oldest_unserved_task_age_seconds) > 300
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: Tasks wait for an agent that is not connected
          description: A task has waited for {{ $value | humanizeDuration }} in a mailbox without workers. `agenthub mailboxes` shows which.
          runbook_url: docs/runbook.md#agenthubagentsunserved
      - alert: AgentHubTasksWait
        expr: max by (namespace, service, job) (agenthub_oldest_task_age_seconds) > 600
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: Tasks wait for more than ten minutes
          description: "The oldest task has waited for {{ $value | humanizeDuration }}: a mailbox has too few workers. `agenthub mailboxes` shows which."
          runbook_url: docs/runbook.md#agenthubtaskswait
      - alert: AgentHubTaskHangs
        expr: max by (namespace, service, job, task_type) (agenthub_oldest_held_task_age_seconds) > 3600 unless max by (namespace, service, job, task_type) (agenthub_oldest_held_task_age_seconds) < 10 * max_over_time((sum by (namespace, service, job, task_type) (agenthub_task_duration_seconds_sum) / sum by (namespace, service, job, task_type) (agenthub_task_duration_seconds_count))[7d:1h])
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: A task takes far longer than usual
          description: A task of type {{ $labels.task_type }} has been running for {{ $value | humanizeDuration }}, more than ten times as long as usual. `agenthub task list --state running` shows it and its worker.
          runbook_url: docs/runbook.md#agenthubtaskhangs
      - alert: AgentHubDeadLetters
        expr: sum by (namespace, service, job) (increase(agenthub_dead_letters_total[15m])) > 100
        for: 1m
        labels:
          severity: warning
        annotations:
          summary: Many tasks became dead letters
          description: "{{ $value | humanize }} tasks became dead letters within 15 minutes. `agenthub dead ls` shows why."
          runbook_url: docs/runbook.md#agenthubdeadletters
      - alert: AgentHubRefuses
        expr: sum by (namespace, service, job) (rate(agenthub_refused_total{reason="exhausted"}[5m])) > 1
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: Publishes are refused because of a limit
          description: "{{ $value | humanize }} publishes a second exceed a limit. agenthub_limits_hit_total says which."
          runbook_url: docs/runbook.md#agenthubrefuses
      - alert: AgentHubSessionsRefused
        expr: sum by (namespace, service, job) (rate(agenthub_limits_hit_total{limit=~"limits.(sessions|agentsPerSession|attachmentsPerSession)"}[5m])) > 0
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: Agents are refused because of a limit
          description: Sessions or attachments exceed a limit. agenthub_limits_hit_total says which.
          runbook_url: docs/runbook.md#agenthubsessionsrefused
      - alert: AgentHubCopiesDropped
        expr: sum by (namespace, service, job) (rate(agenthub_listener_copies_dropped_total[5m])) > 0
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: A listener is too slow and misses tasks
          description: "{{ $value | humanize }} copies a second are not sent, because their listener does not read."
          runbook_url: docs/runbook.md#agenthubcopiesdropped
      - alert: AgentHubShardWithoutOwner
        expr: min by (namespace, service, job) (agenthub_shards_unowned) > 0
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: Some shards have no broker
          description: "{{ $value }} shards have no owner. Tasks for their mailboxes are accepted, but not delivered."
          runbook_url: docs/runbook.md#agenthubshardwithoutowner
      - alert: AgentHubHandOverStuck
        expr: agenthub_shards_coming > 0
        for: 2m
        labels:
          severity: warning
        annotations:
          summary: A broker can not take over its shards
          description: "{{ $labels.instance }}{{ with $labels.worker }} (worker {{ . }}){{ end }} has not yet taken over {{ $value }} shards that are assigned to it."
          runbook_url: docs/runbook.md#agenthubhandoverstuck
      - alert: AgentHubLogSlow
        expr: histogram_quantile(0.99, sum by (namespace, service, job, le) (rate(agenthub_log_append_latency_seconds_bucket[5m]))) > 0.5
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: The log is slow
          description: One append in a hundred takes longer than {{ $value | humanizeDuration }}. Every acknowledgement waits for it.
          runbook_url: docs/runbook.md#agenthublogslow
      - alert: AgentHubLogFills
        expr: max by (namespace, service, job) (agenthub_log_fill_ratio) > 0.6
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: The log is filling up
          description: It is {{ $value | humanizePercentage }} full. From 75 % on, new tasks are refused.
          runbook_url: docs/runbook.md#agenthublogfills
      - alert: AgentHubMemoryHigh
        expr: agenthub_memory_needed_bytes / agenthub_memory_high_water_bytes > 0.9
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: A broker is running out of memory
          description: "{{ $labels.instance }}{{ with $labels.worker }} (worker {{ . }}){{ end }} needs {{ $value | humanizePercentage }} of limits.memoryHighWaterBytes."
          runbook_url: docs/runbook.md#agenthubmemoryhigh
      - alert: AgentHubLoopBusy
        expr: agenthub_event_loop_utilization > 0.95
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: A broker is at the limit of its core
          description: The event loop of {{ $labels.instance }}{{ with $labels.worker }} (worker {{ . }}){{ end }} is busy {{ $value | humanizePercentage }} of the time. A broker uses one core.
          runbook_url: docs/runbook.md#agenthubloopbusy
      - alert: AgentHubNatsUnreachable
        expr: agenthub_nats_connected == 0
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: A broker has lost its connection to NATS
          description: "{{ $labels.instance }}{{ with $labels.worker }} (worker {{ . }}){{ end }} has no connection to NATS ({{ $labels.connection }}). It can store nothing, or can not hear other brokers."
          runbook_url: docs/runbook.md#agenthubnatsunreachable
      - alert: AgentHubNatsNoQuorum
        expr: max by (namespace, service, job) (agenthub_nats_streams_unavailable) > 0
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: Streams in NATS have no leader
          description: At least {{ $value }} streams do not answer, because most of their servers are down. Tasks for their shards are refused.
          runbook_url: docs/runbook.md#agenthubnatsnoquorum
      - alert: AgentHubNatsReplicasBehind
        expr: sum by (namespace, service, job) (agenthub_nats_replicas_behind) > 0
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: Replicas of the log are missing
          description: "{{ $value }} replicas of streams are offline or outdated. The loss of one more server may stop these streams."
          runbook_url: docs/runbook.md#agenthubnatsreplicasbehind
      - alert: AgentHubCertificateExpires
        expr: agenthub_tls_certificate_remaining_seconds < 1209600
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: The certificate of a broker expires within two weeks
          description: The certificate of {{ $labels.instance }}{{ with $labels.worker }} (worker {{ . }}){{ end }} expires in {{ $value | humanizeDuration }}.
          runbook_url: docs/runbook.md#agenthubcertificateexpires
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
