rule_files: [../alerts.yml]
evaluation_interval: 1m

tests:
  - interval: 1m
    input_series:
      - series: >-
          handfast_concerns{job="handfast", instance="a", kind="down", resource="w", saga="o@1"}
        values: _x5 2x2 stale
    alert_rule_test:
      - {alertname: HandfastNoWorker, eval_time: 5m, exp_alerts: []}
      - {alertname: HandfastResourceDown, eval_time: 6m, exp_alerts: []}
      - alertname: HandfastNoWorker
        eval_time: 6m
        exp_alerts:
          - exp_labels:
              severity: critical
              job: handfast
              instance: a
              kind: down
              resource: w
              saga: o@1
            exp_annotations:
              summary: No worker has o@1, and its calls wait
              runbook: docs/how-to/runbook.md#calls-wait-for-workers
      - {alertname: HandfastNoWorker, eval_time: 8m, exp_alerts: []}

  - interval: 1m
    input_series:
      - series: >-
          handfast_concerns{job="handfast", instance="a", kind="overloaded", resource="w", saga="o@1"}
        values: _x5 2x6 stale
    alert_rule_test:
      - {alertname: HandfastWorkersBehind, eval_time: 9m, exp_alerts: []}
      - {alertname: HandfastOverloaded, eval_time: 10m, exp_alerts: []}
      - alertname: HandfastWorkersBehind
        eval_time: 10m
        exp_alerts:
          - exp_labels:
              severity: warning
              job: handfast
              instance: a
              kind: overloaded
              resource: w
              saga: o@1
            exp_annotations:
              summary: Calls of o@1 wait for more than a minute
              runbook: docs/how-to/runbook.md#calls-wait-for-workers
      - {alertname: HandfastWorkersBehind, eval_time: 12m, exp_alerts: []}
