rule_files: [../alerts.yml]
evaluation_interval: 1m

tests:
  # The oldest row of a blocked table is old too, but one alert is enough.
  - interval: 1m
    input_series:
      - series: handfast_outbox_blocked{job="handfast", instance="a", resource="shop"}
        values: 0x4 1x9 0x5
      - series: >-
          handfast_outbox_oldest_row_milliseconds{job="handfast", instance="a", resource="shop"}
        values: 0x4 60000+60000x9 0x5
    alert_rule_test:
      - {alertname: HandfastOutboxBlocked, eval_time: 9m, exp_alerts: []}
      - alertname: HandfastOutboxBlocked
        eval_time: 10m
        exp_alerts:
          - exp_labels: {severity: critical, job: handfast, instance: a, resource: shop}
            exp_annotations:
              summary: Rows of the outbox table of shop cannot be taken
              runbook: docs/how-to/runbook.md#rows-stay-in-an-outbox-table
      - {alertname: HandfastOutboxBehind, eval_time: 14m, exp_alerts: []}
      - {alertname: HandfastOutboxBlocked, eval_time: 15m, exp_alerts: []}

  # `shop` is drained too slowly, and `bank` just fast enough.
  - interval: 1m
    input_series:
      - series: >-
          handfast_outbox_oldest_row_milliseconds{job="handfast", instance="a", resource="shop"}
        values: 0x4 61000x9 0x5
      - series: >-
          handfast_outbox_oldest_row_milliseconds{job="handfast", instance="a", resource="bank"}
        values: 60000x20
    alert_rule_test:
      - {alertname: HandfastOutboxBehind, eval_time: 9m, exp_alerts: []}
      - alertname: HandfastOutboxBehind
        eval_time: 10m
        exp_alerts:
          - exp_labels: {severity: warning, job: handfast, instance: a, resource: shop}
            exp_annotations:
              summary: Rows wait in the outbox table of shop for more than a minute
              runbook: docs/how-to/runbook.md#rows-stay-in-an-outbox-table
      - {alertname: HandfastOutboxBehind, eval_time: 15m, exp_alerts: []}
