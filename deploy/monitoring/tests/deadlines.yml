rule_files: [../alerts.yml]
evaluation_interval: 1m

tests:
  # The deadline comes within a day, until an operator moves it.
  - interval: 1m
    input_series:
      - series: >-
          handfast_saga_stuck_deadline_milliseconds{job="handfast", instance="a", saga="order"}
        values: 86640000-60000x14 259200000x5
    alert_rule_test:
      - {alertname: HandfastStuckRunNearDeadline, eval_time: 9m, exp_alerts: []}
      - alertname: HandfastStuckRunNearDeadline
        eval_time: 10m
        exp_alerts:
          - exp_labels: {severity: critical, job: handfast, saga: order}
            exp_annotations:
              summary: A deadline will abort stuck runs of order within a day
              runbook: docs/how-to/runbook.md#paused-runs
      - {alertname: HandfastStuckRunNearDeadline, eval_time: 15m, exp_alerts: []}
