# Alert rules for Prometheus. Each cluster is one job, whose name begins with `handfast`.
# They need a scrape at least every 30 s.
#
# A rule on a counter has a second half for a series that begins above 0, which `increase` does not
# see: a node that has just taken over counts what it finds before it is first scraped.
groups:
  - name: handfast-node
    rules:
      - alert: HandfastNodeDown
        expr: up{job=~"handfast.*"} == 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} cannot be scraped"
          runbook: docs/how-to/runbook.md#a-node-cannot-be-scraped

      - alert: HandfastNotScraped
        expr: absent(up{job=~"handfast.*"})
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "No job whose name begins with handfast has a target"
          runbook: docs/how-to/runbook.md#a-node-cannot-be-scraped

      - alert: HandfastRequestsFail
        expr: |
          sum without (route, status) (
            rate(handfast_http_errors_total{status=~"5..", route!="/readyz"}[2m])
          ) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} keeps answering with {{ $labels.code }}"
          runbook: docs/how-to/runbook.md#requests-fail

      - alert: HandfastDiskLow
        expr: handfast_disk_free_bytes / handfast_disk_size_bytes < 0.1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The disk of {{ $labels.instance }} is nearly full"
          runbook: docs/how-to/runbook.md#the-disk-is-nearly-full

      - alert: HandfastReloadFailed
        expr: handfast_config_reload_failed == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has refused its new configuration"
          runbook: docs/how-to/runbook.md#a-configuration-is-not-in-use

      - alert: HandfastRestartNeeded
        expr: handfast_config_restart_needed > 0
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: "Changed settings of {{ $labels.instance }} wait for a restart"
          runbook: docs/how-to/runbook.md#a-configuration-is-not-in-use

      - alert: HandfastVersionsDiffer
        expr: count by (job) (count by (job, version) (handfast_build_info)) > 1
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: "The nodes of {{ $labels.job }} run different versions"
          runbook: docs/how-to/runbook.md#versions-differ

  - name: handfast-transactions
    rules:
      - alert: HandfastResourceDown
        expr: handfast_resource_up == 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.resource }} does not answer"
          runbook: docs/how-to/runbook.md#a-resource-is-down

      - alert: HandfastInDoubt
        expr: handfast_resource_oldest_in_doubt_milliseconds / 1000 > 10
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: >-
            A branch at {{ $labels.resource }} has been in doubt for {{ $value | humanizeDuration }}
          runbook: docs/how-to/runbook.md#in-doubt

      - alert: HandfastStuck
        expr: handfast_resource_stuck > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "Transactions at {{ $labels.resource }} need an operator"
          runbook: docs/how-to/runbook.md#stuck

      - alert: HandfastMixed
        expr: |
          increase(handfast_heuristic_branches_total[60m]) > 0
          or (handfast_heuristic_branches_total > 0
              unless last_over_time(handfast_heuristic_branches_total[5m] offset 55m))
        labels: {severity: critical}
        annotations:
          summary: "A branch ended against the decision, so data is wrong"
          runbook: docs/how-to/runbook.md#mixed

      # It takes over where HandfastMixed ends.
      - alert: HandfastMixedUnresolved
        expr: handfast_transactions_mixed > 0
        for: 1h
        labels: {severity: critical}
        annotations:
          summary: "Mixed transactions still wait for an operator"
          runbook: docs/how-to/runbook.md#mixed

      - alert: HandfastDamaged
        expr: handfast_damaged_transactions_total > 0
        labels: {severity: critical}
        annotations:
          summary: "Transactions were not continued, because their records are damaged"
          runbook: docs/how-to/runbook.md#records-are-damaged

      - alert: HandfastOverloaded
        expr: rate(handfast_queue_refusals_total[2m]) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Transactions keep being refused while they wait for a {{ $labels.waits_for }}"
          runbook: docs/how-to/runbook.md#transactions-are-refused-as-busy

  - name: handfast-locks-and-keys
    rules:
      - alert: HandfastLockLost
        expr: |
          increase(handfast_leases_lost_total[15m]) > 0
          or (handfast_leases_lost_total > 0
              unless last_over_time(handfast_leases_lost_total[5m] offset 10m))
        labels: {severity: warning}
        annotations:
          summary: "A lease was not renewed in time, so work may be half done"
          runbook: docs/how-to/runbook.md#a-lock-was-lost

      - alert: HandfastKeyUnknown
        expr: |
          increase(handfast_key_leases_over_total[15m]) > 0
          or (handfast_key_leases_over_total > 0
              unless last_over_time(handfast_key_leases_over_total[5m] offset 10m))
        labels: {severity: warning}
        annotations:
          summary: "A request with an idempotency key may be half done"
          runbook: docs/how-to/runbook.md#an-idempotency-key-is-unknown

  - name: handfast-events
    rules:
      - alert: HandfastEventTimesAhead
        expr: handfast_event_clock_ahead_seconds > 60
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Event times are {{ $value | humanizeDuration }} ahead"
          runbook: docs/how-to/runbook.md#event-times-are-ahead

      - alert: HandfastKeysParked
        expr: handfast_group_parked > 0
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "The group {{ $labels.group }} has parked keys"
          runbook: docs/how-to/runbook.md#a-group-has-parked-keys

      - alert: HandfastLoopStopped
        expr: |
          increase(handfast_loops_stopped_total[15m]) > 0
          or (handfast_loops_stopped_total > 0
              unless last_over_time(handfast_loops_stopped_total[5m] offset 10m))
        labels: {severity: warning}
        annotations:
          summary: "An event was parked, because services feed each other"
          runbook: docs/how-to/runbook.md#a-group-has-parked-keys

      - alert: HandfastSubscriptionBlocked
        expr: handfast_subscription_blocked == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The subscription {{ $labels.subscription }} cannot go on"
          runbook: docs/how-to/runbook.md#a-subscription-is-blocked

      - alert: HandfastFlowRunsLate
        expr: handfast_flow_runs{state!="running"} > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The flow {{ $labels.flow }} has {{ $labels.state }} runs"
          runbook: docs/how-to/runbook.md#a-flow-is-late-or-blocked

      - alert: HandfastFlowBlocked
        expr: handfast_flow_blocked == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The flow {{ $labels.flow }} cannot go on"
          runbook: docs/how-to/runbook.md#a-flow-is-late-or-blocked

      - alert: HandfastProjectionFailing
        expr: handfast_projection_failing == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The projection {{ $labels.projection }} {{ $labels.version }} reports an error"
          runbook: docs/how-to/runbook.md#a-projection-is-stale

      - alert: HandfastProjectionSilent
        expr: handfast_projection_silent_seconds > 60
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The projection {{ $labels.projection }} {{ $labels.version }} does not report"
          runbook: docs/how-to/runbook.md#a-projection-is-stale

      # A version that is being built is behind, but has no readers.
      - alert: HandfastProjectionBehind
        expr: handfast_projection_lag_seconds > 60 and handfast_projection_live == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: >-
            The projection {{ $labels.projection }} {{ $labels.version }}
            is {{ $value | humanizeDuration }} behind
          runbook: docs/how-to/runbook.md#a-projection-is-stale

  - name: handfast-cluster
    rules:
      - alert: HandfastNoOwner
        expr: max by (job) (handfast_cluster_owner) == 0
        for: 30s
        labels: {severity: critical}
        annotations:
          summary: "No node of {{ $labels.job }} is the owner"
          runbook: docs/how-to/runbook.md#a-cluster-has-no-owner

      - alert: HandfastNoStandby
        expr: max by (job) (handfast_cluster_nodes{role="standby"}) == 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "No node of {{ $labels.job }} could take over"
          runbook: docs/how-to/runbook.md#a-cluster-has-no-standby

      # Hand-overs raise the epoch too: an upgrade of three nodes makes up to three.
      - alert: HandfastOwnerKeepsChanging
        expr: max by (job) (changes(handfast_cluster_epoch[15m])) > 3
        labels: {severity: warning}
        annotations:
          summary: "The owner of {{ $labels.job }} keeps changing"
          runbook: docs/how-to/runbook.md#a-cluster-has-no-owner

      - alert: HandfastForwardingFails
        expr: |
          sum without (result) (
            rate(handfast_cluster_forwarded_total{result=~"not_sent|lost"}[2m])
          ) > 0
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} cannot forward requests to the owner"
          runbook: docs/how-to/runbook.md#a-cluster-has-no-owner

      - alert: HandfastStoreDown
        expr: handfast_store_up == 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: >-
            The store does not answer {{ $labels.instance }}, or is not replicated as required
          runbook: docs/how-to/runbook.md#the-store-is-down

      - alert: HandfastStoreReadOnly
        expr: max by (job) (handfast_store_read_only) == 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "The store of {{ $labels.job }} refuses to write"
          runbook: docs/how-to/runbook.md#the-store-is-down

      - alert: HandfastStoreNotReplicated
        expr: |
          max by (job) (handfast_store_standbys) == 0
          or max by (job) (handfast_store_synchronous_standbys) == 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The store of {{ $labels.job }} has no synchronous standby"
          runbook: docs/how-to/runbook.md#the-store-has-no-standby
