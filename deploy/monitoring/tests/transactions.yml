rule_files: [../alerts.yml]
evaluation_interval: 1m

tests:
  - interval: 1m
    input_series:
      - series: handfast_resource_up{job="handfast", instance="a", resource="bank"}
        values: 1x4 0x2 1x3
    alert_rule_test:
      - {alertname: HandfastResourceDown, eval_time: 5m, exp_alerts: []}
      - alertname: HandfastResourceDown
        eval_time: 6m
        exp_alerts:
          - exp_labels: {severity: critical, job: handfast, instance: a, resource: bank}
            exp_annotations:
              summary: bank does not answer
              runbook: docs/how-to/runbook.md#a-resource-is-down
      - {alertname: HandfastResourceDown, eval_time: 9m, exp_alerts: []}

  - interval: 1m
    input_series:
      - series: >-
          handfast_resource_oldest_in_doubt_milliseconds{job="handfast", instance="a",
          resource="bank"}
        values: 10000x4 90000x2 10000x3
    alert_rule_test:
      - {alertname: HandfastInDoubt, eval_time: 5m, exp_alerts: []}
      - alertname: HandfastInDoubt
        eval_time: 6m
        exp_alerts:
          - exp_labels: {severity: critical, job: handfast, instance: a, resource: bank}
            exp_annotations:
              summary: A branch at bank has been in doubt for 1m 30s
              runbook: docs/how-to/runbook.md#in-doubt
      - {alertname: HandfastInDoubt, eval_time: 9m, exp_alerts: []}

  - interval: 1m
    input_series:
      - series: handfast_resource_stuck{job="handfast", instance="a", resource="bank"}
        values: 0x4 1x2 0x3
    alert_rule_test:
      - {alertname: HandfastStuck, eval_time: 5m, exp_alerts: []}
      - alertname: HandfastStuck
        eval_time: 6m
        exp_alerts:
          - exp_labels: {severity: critical, job: handfast, instance: a, resource: bank}
            exp_annotations:
              summary: Transactions at bank need an operator
              runbook: docs/how-to/runbook.md#stuck
      - {alertname: HandfastStuck, eval_time: 9m, exp_alerts: []}

  # `a` counts one, `b` begins with one, and `c` has an old count and misses a scrape.
  - interval: 1m
    input_series:
      - series: handfast_heuristic_branches_total{job="handfast", instance="a"}
        values: 0x69 1x70
      - series: handfast_heuristic_branches_total{job="handfast", instance="b"}
        values: _x75 1x65
      - series: handfast_heuristic_branches_total{job="handfast", instance="c"}
        values: 2x65 stale 2x73
    alert_rule_test:
      - {alertname: HandfastMixed, eval_time: 69m, exp_alerts: []}
      - alertname: HandfastMixed
        eval_time: 70m
        exp_alerts:
          - exp_labels: {severity: critical, job: handfast, instance: a}
            exp_annotations: &HandfastMixed
              summary: A branch ended against the decision, so data is wrong
              runbook: docs/how-to/runbook.md#mixed
      - alertname: HandfastMixed
        eval_time: 76m
        exp_alerts:
          - exp_labels: {severity: critical, job: handfast, instance: a}
            exp_annotations: *HandfastMixed
          - exp_labels: {severity: critical, job: handfast, instance: b}
            exp_annotations: *HandfastMixed
      - alertname: HandfastMixed
        eval_time: 121m
        exp_alerts:
          - exp_labels: {severity: critical, job: handfast, instance: a}
            exp_annotations: *HandfastMixed
          - exp_labels: {severity: critical, job: handfast, instance: b}
            exp_annotations: *HandfastMixed
      - {alertname: HandfastMixed, eval_time: 136m, exp_alerts: []}

  - interval: 1m
    input_series:
      - series: handfast_damaged_transactions_total{job="handfast", instance="a"}
        values: 0x4 1x1 0x3
    alert_rule_test:
      - {alertname: HandfastDamaged, eval_time: 4m, exp_alerts: []}
      - alertname: HandfastDamaged
        eval_time: 5m
        exp_alerts:
          - exp_labels: {severity: critical, job: handfast, instance: a}
            exp_annotations:
              summary: Transactions were not continued, because their records are damaged
              runbook: docs/how-to/runbook.md#records-are-damaged
      - {alertname: HandfastDamaged, eval_time: 8m, exp_alerts: []}

  - interval: 1m
    input_series:
      - series: handfast_queue_refusals_total{job="handfast", instance="a", waits_for="row"}
        values: 0x1 9x8 10+5x9 55x9
    alert_rule_test:
      - {alertname: HandfastOverloaded, eval_time: 7m, exp_alerts: []}
      - alertname: HandfastOverloaded
        eval_time: 18m
        exp_alerts:
          - exp_labels: {severity: warning, job: handfast, instance: a, waits_for: row}
            exp_annotations:
              summary: Transactions keep being refused while they wait for a row
              runbook: docs/how-to/runbook.md#transactions-are-refused-as-busy
      - {alertname: HandfastOverloaded, eval_time: 25m, exp_alerts: []}

  - interval: 1m
    input_series:
      - series: handfast_transactions_mixed{job="handfast", instance="a"}
        values: 0x4 1x64 0x3
    alert_rule_test:
      - {alertname: HandfastMixedUnresolved, eval_time: 64m, exp_alerts: []}
      - alertname: HandfastMixedUnresolved
        eval_time: 65m
        exp_alerts:
          - exp_labels: {severity: critical, job: handfast, instance: a}
            exp_annotations:
              summary: Mixed transactions still wait for an operator
              runbook: docs/how-to/runbook.md#mixed
      - {alertname: HandfastMixedUnresolved, eval_time: 71m, exp_alerts: []}
