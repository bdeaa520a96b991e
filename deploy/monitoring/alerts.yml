# Alert rules for Prometheus. Each cluster is one job, whose name begins with `handfast`.
# They need a scrape at least every 30 s.
#
# `handfast_concerns` has what `handfast status` and the console show. Only the owner has it, and it
# covers all nodes of a spread cluster. So the rules on it need no sum, and no threshold but `for`.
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
            rate(
              handfast_http_errors_total{status=~"5..", route!~"/readyz|/metrics|/v1/overview"}[2m]
            )
          ) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} keeps answering with {{ $labels.code }}"
          runbook: docs/how-to/runbook.md#requests-fail

      - alert: HandfastFenced
        expr: handfast_node_fenced == 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} refuses all work, because another node may be at work"
          runbook: docs/how-to/runbook.md#not_alone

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

  - name: handfast-concerns
    rules:
      - alert: HandfastMixed
        expr: |
          increase(handfast_heuristic_branches_total[60m]) > 0
          or (handfast_heuristic_branches_total > 0
              unless last_over_time(handfast_heuristic_branches_total[5m] offset 55m))
        labels: {severity: critical}
        annotations:
          summary: "A branch ended against the decision, so data is wrong"
          runbook: docs/how-to/runbook.md#mixed

      - alert: HandfastOnHold
        expr: handfast_concerns{kind="loss"}
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} holds work back after a restore or another loss"
          runbook: docs/how-to/runbook.md#the-node-is-on-hold

      - alert: HandfastStuck
        expr: handfast_concerns{kind="stuck"}
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: 'Transactions at {{ or $labels.resource "a wait" }} need an operator'
          runbook: docs/how-to/runbook.md#stuck

      # The deadline would undo the run, for example over a weekend.
      - alert: HandfastStuckRunNearDeadline
        expr: min by (job, saga) (handfast_saga_stuck_deadline_milliseconds) / 1000 < 24 * 3600
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "A deadline will abort stuck runs of {{ $labels.saga }} within a day"
          runbook: docs/how-to/runbook.md#paused-runs

      # It takes over where HandfastMixed ends.
      - alert: HandfastMixedUnresolved
        expr: handfast_concerns{kind="mixed"} unless on (job) ALERTS{alertname="HandfastMixed"}
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "Mixed transactions still wait for an operator"
          runbook: docs/how-to/runbook.md#mixed

      - alert: HandfastDamaged
        expr: handfast_concerns{kind="damaged"}
        labels: {severity: critical}
        annotations:
          summary: "Transactions were not continued, because their records are damaged"
          runbook: docs/how-to/runbook.md#records-are-damaged

      - alert: HandfastResourceDown
        expr: handfast_concerns{kind="down", saga=""}
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.resource }} does not answer"
          runbook: docs/how-to/runbook.md#a-resource-is-down

      - alert: HandfastResourceUnfit
        expr: handfast_concerns{kind="unfit"}
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.resource }} answers, but cannot take part"
          runbook: docs/how-to/runbook.md#a-resource-is-down

      - alert: HandfastInDoubt
        expr: handfast_concerns{kind="in_doubt"}
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "A branch at {{ $labels.resource }} stays in doubt"
          runbook: docs/how-to/runbook.md#in-doubt

      - alert: HandfastRetrying
        expr: handfast_concerns{kind="retrying"}
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Calls to {{ $labels.resource }} keep failing, and are retried"
          runbook: docs/how-to/runbook.md#calls-keep-failing

      - alert: HandfastRunsFail
        expr: handfast_concerns{kind="failing_runs"}
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: >-
            The latest transactions of {{ or $labels.saga $labels.resource $labels.job }} all failed
          runbook: docs/how-to/runbook.md#runs-keep-failing

      # The concern lacks `waits_for`, so the counters of all nodes say which value applies.
      - alert: HandfastOverloaded
        expr: |
          (
            label_replace(
              handfast_concerns{kind="overloaded", saga=""}, "waits_for", "row", "", ""
            )
            or label_replace(
              handfast_concerns{kind="overloaded", saga=""}, "waits_for", "connection", "", ""
            )
          )
          and on (job, waits_for) rate(handfast_queue_refusals_total[3m]) > 0
          or ignoring (waits_for) handfast_concerns{kind="overloaded", saga=""}
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: >-
            Transactions keep being refused while they wait for a
            {{ or $labels.waits_for "row or a connection" }}
          runbook: docs/how-to/runbook.md#transactions-are-refused-as-busy

      - alert: HandfastNoWorker
        expr: handfast_concerns{kind="down", saga!=""}
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "No worker has {{ $labels.saga }}, and its calls wait"
          runbook: docs/how-to/runbook.md#calls-wait-for-workers

      - alert: HandfastWorkersBehind
        expr: handfast_concerns{kind="overloaded", saga!=""}
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Calls of {{ $labels.saga }} wait for more than a minute"
          runbook: docs/how-to/runbook.md#calls-wait-for-workers

      - alert: HandfastKeyUnknown
        expr: handfast_concerns{kind="unknown_keys"}
        labels: {severity: warning}
        annotations:
          summary: "A request with an idempotency key may be half done"
          runbook: docs/how-to/runbook.md#an-idempotency-key-is-unknown

      - alert: HandfastGroupBehind
        expr: handfast_concerns{kind="group_behind"}
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The group {{ $labels.group }} has no worker, or is late"
          runbook: docs/how-to/runbook.md#a-group-is-behind-or-blocked

      - alert: HandfastGroupBlocked
        expr: handfast_concerns{kind="group_blocked", subscription=""}
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The group {{ $labels.group }} cannot read its events"
          runbook: docs/how-to/runbook.md#a-group-is-behind-or-blocked

      - alert: HandfastSubscriptionBlocked
        expr: handfast_concerns{kind="group_blocked", subscription!=""}
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The subscription {{ $labels.subscription }} cannot go on"
          runbook: docs/how-to/runbook.md#a-subscription-is-blocked

      - alert: HandfastKeysParked
        expr: handfast_concerns{kind="parked_keys"}
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "The group {{ $labels.group }} has parked keys"
          runbook: docs/how-to/runbook.md#a-group-has-parked-keys

      - alert: HandfastLoopStopped
        expr: handfast_concerns{kind="loop"}
        labels: {severity: warning}
        annotations:
          summary: "An event was parked, because services feed each other"
          runbook: docs/how-to/runbook.md#a-group-has-parked-keys

      - alert: HandfastFlowRunsLate
        expr: |
          label_replace(
            handfast_concerns{kind=~"overdue_runs|looping_runs"}, "state", "$1", "kind", "(.*)_runs"
          )
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The flow {{ $labels.flow }} has {{ $labels.state }} runs"
          runbook: docs/how-to/runbook.md#a-flow-is-late-or-blocked

      - alert: HandfastFlowBlocked
        expr: handfast_concerns{kind="flow_blocked"}
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The flow {{ $labels.flow }} cannot go on"
          runbook: docs/how-to/runbook.md#a-flow-is-late-or-blocked

      # The concerns of projections lack `version`, so these rules prefer each version's metrics.
      - alert: HandfastProjectionFailing
        expr: |
          handfast_projection_failing == 1
          or ignoring (kind, version) handfast_concerns{kind="projection_failing"}
        for: 5m
        labels: {severity: warning, kind: projection_failing}
        annotations:
          summary: >-
            The projection {{ $labels.projection }}{{ with $labels.version }} {{ . }}{{ end }}
            reports an error
          runbook: docs/how-to/runbook.md#a-projection-is-stale

      - alert: HandfastProjectionSilent
        expr: |
          handfast_projection_silent_seconds > 60
          or ignoring (kind, version) handfast_concerns{kind="projection_silent"}
        for: 5m
        labels: {severity: warning, kind: projection_silent}
        annotations:
          summary: >-
            The projection {{ $labels.projection }}{{ with $labels.version }} {{ . }}{{ end }}
            does not report
          runbook: docs/how-to/runbook.md#a-projection-is-stale

      - alert: HandfastProjectionBehind
        expr: |
          handfast_projection_lag_seconds > 60 and handfast_projection_live == 1
          or ignoring (kind, version) handfast_concerns{kind="projection_behind"}
        for: 5m
        labels: {severity: warning, kind: projection_behind}
        annotations:
          summary: >-
            The projection {{ $labels.projection }}{{ with $labels.version }} {{ . }}{{ end }}
            is behind
          runbook: docs/how-to/runbook.md#a-projection-is-stale

      - alert: HandfastUnchecked
        expr: handfast_unchecked > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "It is not known whether all is well at {{ $labels.instance }}"
          runbook: docs/how-to/runbook.md#health-is-not-known

  - name: handfast-outbox
    rules:
      - alert: HandfastOutboxBlocked
        expr: handfast_outbox_blocked == 1
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "Rows of the outbox table of {{ $labels.resource }} cannot be taken"
          runbook: docs/how-to/runbook.md#rows-stay-in-an-outbox-table

      - alert: HandfastOutboxBehind
        expr: |
          handfast_outbox_oldest_row_milliseconds > 60000
          unless on (job, resource) ALERTS{alertname="HandfastOutboxBlocked", alertstate="firing"}
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: >-
            Rows wait in the outbox table of {{ $labels.resource }} for more than a minute
          runbook: docs/how-to/runbook.md#rows-stay-in-an-outbox-table

  - name: handfast-locks-and-events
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

      - alert: HandfastEventTimesAhead
        expr: handfast_event_clock_ahead_seconds > 60
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Event times are {{ $value | humanizeDuration }} ahead"
          runbook: docs/how-to/runbook.md#event-times-are-ahead

  - name: handfast-cluster
    rules:
      - alert: HandfastNoOwner
        expr: max by (job) (handfast_cluster_owner) == 0
        for: 30s
        labels: {severity: critical}
        annotations:
          summary: "No node of {{ $labels.job }} is the owner"
          runbook: docs/how-to/runbook.md#a-cluster-has-no-owner

      - alert: HandfastBlocksFree
        expr: max by (job) (handfast_cluster_free_blocks) > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "No node of {{ $labels.job }} runs some of its transactions and keys"
          runbook: docs/how-to/runbook.md#blocks-have-no-node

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
