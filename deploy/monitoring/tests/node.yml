rule_files: [../alerts.yml]
evaluation_interval: 1m

tests:
  - interval: 1m
    input_series:
      - series: up{job="handfast", instance="a"}
        values: 1x4 0x2 1x3
      - series: up{job="other", instance="a"}
        values: 0x10
    alert_rule_test:
      - {alertname: HandfastNodeDown, eval_time: 5m, exp_alerts: []}
      - alertname: HandfastNodeDown
        eval_time: 6m
        exp_alerts:
          - exp_labels: {severity: critical, job: handfast, instance: a}
            exp_annotations:
              summary: a cannot be scraped
              runbook: docs/how-to/runbook.md#a-node-cannot-be-scraped
      - {alertname: HandfastNodeDown, eval_time: 9m, exp_alerts: []}

  - interval: 1m
    input_series:
      - series: up{job="handfast", instance="a"}
        values: 1x4 stale _x7 1x3
      - series: up{job="other", instance="a"}
        values: 1x20
    alert_rule_test:
      - {alertname: HandfastNotScraped, eval_time: 9m, exp_alerts: []}
      - alertname: HandfastNotScraped
        eval_time: 10m
        exp_alerts:
          - exp_labels: {severity: warning}
            exp_annotations:
              summary: No job whose name begins with handfast has a target
              runbook: docs/how-to/runbook.md#a-node-cannot-be-scraped
      - {alertname: HandfastNotScraped, eval_time: 14m, exp_alerts: []}
