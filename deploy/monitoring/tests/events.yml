rule_files: [../alerts.yml]
evaluation_interval: 1m

tests:
  - interval: 1m
    input_series:
      - series: handfast_event_clock_ahead_seconds{job="handfast", instance="a"}
        values: 60x4 90x6 60x3
    alert_rule_test:
      - {alertname: HandfastEventTimesAhead, eval_time: 9m, exp_alerts: []}
      - alertname: HandfastEventTimesAhead
        eval_time: 10m
        exp_alerts:
          - exp_labels: {severity: warning, job: handfast, instance: a}
            exp_annotations:
              summary: Event times are 1m 30s ahead
              runbook: docs/how-to/runbook.md#event-times-are-ahead
      - {alertname: HandfastEventTimesAhead, eval_time: 13m, exp_alerts: []}

  - interval: 1m
    input_series:
      - series: handfast_group_parked{job="handfast", instance="a", group="mail"}
        values: 0x4 1x2 0x3
    alert_rule_test:
      - {alertname: HandfastKeysParked, eval_time: 5m, exp_alerts: []}
      - alertname: HandfastKeysParked
        eval_time: 6m
        exp_alerts:
          - exp_labels: {severity: warning, job: handfast, instance: a, group: mail}
            exp_annotations:
              summary: The group mail has parked keys
              runbook: docs/how-to/runbook.md#a-group-has-parked-keys
      - {alertname: HandfastKeysParked, eval_time: 9m, exp_alerts: []}

  # `a` counts one, `b` begins with one, and `c` has an old count and misses a scrape.
  - interval: 1m
    input_series:
      - series: handfast_loops_stopped_total{job="handfast", instance="a"}
        values: 0x69 1x70
      - series: handfast_loops_stopped_total{job="handfast", instance="b"}
        values: _x75 1x65
      - series: handfast_loops_stopped_total{job="handfast", instance="c"}
        values: 2x65 stale 2x73
    alert_rule_test:
      - {alertname: HandfastLoopStopped, eval_time: 69m, exp_alerts: []}
      - alertname: HandfastLoopStopped
        eval_time: 70m
        exp_alerts:
          - exp_labels: {severity: warning, job: handfast, instance: a}
            exp_annotations: &HandfastLoopStopped
              summary: An event was parked, because services feed each other
              runbook: docs/how-to/runbook.md#a-group-has-parked-keys
      - alertname: HandfastLoopStopped
        eval_time: 76m
        exp_alerts:
          - exp_labels: {severity: warning, job: handfast, instance: a}
            exp_annotations: *HandfastLoopStopped
          - exp_labels: {severity: warning, job: handfast, instance: b}
            exp_annotations: *HandfastLoopStopped
      - {alertname: HandfastLoopStopped, eval_time: 91m, exp_alerts: []}

  - interval: 1m
    input_series:
      - series: handfast_subscription_blocked{job="handfast", instance="a", subscription="orders"}
        values: 0x4 1x6 0x3
    alert_rule_test:
      - {alertname: HandfastSubscriptionBlocked, eval_time: 9m, exp_alerts: []}
      - alertname: HandfastSubscriptionBlocked
        eval_time: 10m
        exp_alerts:
          - exp_labels: {severity: warning, job: handfast, instance: a, subscription: orders}
            exp_annotations:
              summary: The subscription orders cannot go on
              runbook: docs/how-to/runbook.md#a-subscription-is-blocked
      - {alertname: HandfastSubscriptionBlocked, eval_time: 13m, exp_alerts: []}

  - interval: 1m
    input_series:
      - series: handfast_flow_runs{job="handfast", instance="a", flow="order", state="overdue"}
        values: 0x4 1x6 0x3
      - series: handfast_flow_runs{job="handfast", instance="a", flow="order", state="running"}
        values: 7x15
    alert_rule_test:
      - {alertname: HandfastFlowRunsLate, eval_time: 9m, exp_alerts: []}
      - alertname: HandfastFlowRunsLate
        eval_time: 10m
        exp_alerts:
          - exp_labels: {severity: warning, job: handfast, instance: a, flow: order, state: overdue}
            exp_annotations:
              summary: The flow order has overdue runs
              runbook: docs/how-to/runbook.md#a-flow-is-late-or-blocked
      - {alertname: HandfastFlowRunsLate, eval_time: 13m, exp_alerts: []}

  - interval: 1m
    input_series:
      - series: handfast_flow_blocked{job="handfast", instance="a", flow="order"}
        values: 0x4 1x6 0x3
    alert_rule_test:
      - {alertname: HandfastFlowBlocked, eval_time: 9m, exp_alerts: []}
      - alertname: HandfastFlowBlocked
        eval_time: 10m
        exp_alerts:
          - exp_labels: {severity: warning, job: handfast, instance: a, flow: order}
            exp_annotations:
              summary: The flow order cannot go on
              runbook: docs/how-to/runbook.md#a-flow-is-late-or-blocked
      - {alertname: HandfastFlowBlocked, eval_time: 13m, exp_alerts: []}

  - interval: 1m
    input_series:
      - series: >-
          handfast_projection_failing{job="handfast", instance="a", projection="paid", version="1"}
        values: 0x4 1x6 0x3
    alert_rule_test:
      - {alertname: HandfastProjectionFailing, eval_time: 9m, exp_alerts: []}
      - alertname: HandfastProjectionFailing
        eval_time: 10m
        exp_alerts:
          - exp_labels:
              {severity: warning, job: handfast, instance: a, projection: paid, version: 1}
            exp_annotations:
              summary: The projection paid 1 reports an error
              runbook: docs/how-to/runbook.md#a-projection-is-stale
      - {alertname: HandfastProjectionFailing, eval_time: 13m, exp_alerts: []}

  - interval: 1m
    input_series:
      - series: >-
          handfast_projection_silent_seconds{job="handfast", instance="a",
          projection="paid", version="1"}
        values: 60x4 90x6 60x3
    alert_rule_test:
      - {alertname: HandfastProjectionSilent, eval_time: 9m, exp_alerts: []}
      - alertname: HandfastProjectionSilent
        eval_time: 10m
        exp_alerts:
          - exp_labels:
              {severity: warning, job: handfast, instance: a, projection: paid, version: 1}
            exp_annotations:
              summary: The projection paid 1 does not report
              runbook: docs/how-to/runbook.md#a-projection-is-stale
      - {alertname: HandfastProjectionSilent, eval_time: 13m, exp_alerts: []}

  - interval: 1m
    input_series:
      - series: >-
          handfast_projection_lag_seconds{job="handfast", instance="a",
          projection="paid", version="1"}
        values: 60x4 90x6 60x3
      - series: >-
          handfast_projection_live{job="handfast", instance="a", projection="paid", version="1"}
        values: 1x15
      - series: >-
          handfast_projection_lag_seconds{job="handfast", instance="a",
          projection="paid", version="2"}
        values: 9000x15
      - series: >-
          handfast_projection_live{job="handfast", instance="a", projection="paid", version="2"}
        values: 0x15
    alert_rule_test:
      - {alertname: HandfastProjectionBehind, eval_time: 9m, exp_alerts: []}
      - alertname: HandfastProjectionBehind
        eval_time: 10m
        exp_alerts:
          - exp_labels:
              {severity: warning, job: handfast, instance: a, projection: paid, version: 1}
            exp_annotations:
              summary: The projection paid 1 is 1m 30s behind
              runbook: docs/how-to/runbook.md#a-projection-is-stale
      - {alertname: HandfastProjectionBehind, eval_time: 13m, exp_alerts: []}
