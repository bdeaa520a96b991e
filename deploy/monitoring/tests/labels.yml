# The labels that `handfast_concerns` lacks, and that alerts take from other metrics.
rule_files: [../alerts.yml]
evaluation_interval: 1m

tests:
  # The owner has the concern, and another node of its cluster refuses.
  - interval: 1m
    input_series:
      - series: handfast_concerns{job="handfast", instance="a", kind="overloaded"}
        values: 3x12
      - series: handfast_queue_refusals_total{job="handfast", instance="b", waits_for="row"}
        values: 0+1x12
      - series: handfast_queue_refusals_total{job="handfast", instance="a", waits_for="connection"}
        values: 0x5 1+1x6
      - series: >-
          handfast_queue_refusals_total{job="handfast-2", instance="c", waits_for="connection"}
        values: 0+1x12
    alert_rule_test:
      - alertname: HandfastOverloaded
        eval_time: 6m
        exp_alerts:
          - &row
            exp_labels:
              {severity: warning, job: handfast, instance: a, kind: overloaded, waits_for: row}
            exp_annotations:
              summary: Transactions keep being refused while they wait for a row
              runbook: docs/how-to/runbook.md#transactions-are-refused-as-busy
      - alertname: HandfastOverloaded
        eval_time: 11m
        exp_alerts:
          - *row
          - exp_labels:
              {severity: warning, job: handfast, instance: a, kind: overloaded,
               waits_for: connection}
            exp_annotations:
              summary: Transactions keep being refused while they wait for a connection
              runbook: docs/how-to/runbook.md#transactions-are-refused-as-busy

  - interval: 1m
    input_series:
      - series: >-
          handfast_concerns{job="handfast", instance="a", projection="paid",
          kind="projection_failing"}
        values: 2x6
      - series: >-
          handfast_projection_failing{job="handfast", instance="a", projection="paid",
          version="1"}
        values: 0x6
      - series: >-
          handfast_projection_failing{job="handfast", instance="a", projection="paid",
          version="2"}
        values: 1x6
      - series: >-
          handfast_projection_failing{job="handfast", instance="a", projection="paid",
          version="3"}
        values: 1x6
    alert_rule_test:
      - alertname: HandfastProjectionFailing
        eval_time: 5m
        exp_alerts:
          - exp_labels:
              {severity: warning, job: handfast, instance: a, kind: projection_failing,
               projection: paid, version: "2"}
            exp_annotations:
              summary: The projection paid 2 reports an error
              runbook: docs/how-to/runbook.md#a-projection-is-stale
          - exp_labels:
              {severity: warning, job: handfast, instance: a, kind: projection_failing,
               projection: paid, version: "3"}
            exp_annotations:
              summary: The projection paid 3 reports an error
              runbook: docs/how-to/runbook.md#a-projection-is-stale

  - interval: 1m
    input_series:
      - series: >-
          handfast_concerns{job="handfast", instance="a", projection="paid",
          kind="projection_silent"}
        values: 2x6
      - series: >-
          handfast_projection_silent_seconds{job="handfast", instance="a", projection="paid",
          version="1"}
        values: 60x6
      - series: >-
          handfast_projection_silent_seconds{job="handfast", instance="a", projection="paid",
          version="2"}
        values: 61x6
      - series: >-
          handfast_projection_silent_seconds{job="handfast", instance="a", projection="paid",
          version="3"}
        values: 61x6
    alert_rule_test:
      - alertname: HandfastProjectionSilent
        eval_time: 5m
        exp_alerts:
          - exp_labels:
              {severity: warning, job: handfast, instance: a, kind: projection_silent,
               projection: paid, version: "2"}
            exp_annotations:
              summary: The projection paid 2 does not report
              runbook: docs/how-to/runbook.md#a-projection-is-stale
          - exp_labels:
              {severity: warning, job: handfast, instance: a, kind: projection_silent,
               projection: paid, version: "3"}
            exp_annotations:
              summary: The projection paid 3 does not report
              runbook: docs/how-to/runbook.md#a-projection-is-stale

  # Version 3 is being built.
  - interval: 1m
    input_series:
      - series: >-
          handfast_concerns{job="handfast", instance="a", projection="paid",
          kind="projection_behind"}
        values: 2x6
      - series: >-
          handfast_projection_lag_seconds{job="handfast", instance="a", projection="paid",
          version="1"}
        values: 60x6
      - series: >-
          handfast_projection_lag_seconds{job="handfast", instance="a", projection="paid",
          version="2"}
        values: 61x6
      - series: >-
          handfast_projection_lag_seconds{job="handfast", instance="a", projection="paid",
          version="3"}
        values: 61x6
      - series: >-
          handfast_projection_live{job="handfast", instance="a", projection="paid",
          version="1"}
        values: 1x6
      - series: >-
          handfast_projection_live{job="handfast", instance="a", projection="paid",
          version="2"}
        values: 1x6
      - series: >-
          handfast_projection_live{job="handfast", instance="a", projection="paid",
          version="3"}
        values: 0x6
    alert_rule_test:
      - alertname: HandfastProjectionBehind
        eval_time: 5m
        exp_alerts:
          - exp_labels:
              {severity: warning, job: handfast, instance: a, kind: projection_behind,
               projection: paid, version: "2"}
            exp_annotations:
              summary: The projection paid 2 is behind
              runbook: docs/how-to/runbook.md#a-projection-is-stale
