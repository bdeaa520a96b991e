"""Checks the alert rules and the dashboard against what Prometheus scrapes from real nodes."""

import json
import re
import signal
import sys
import tempfile
from contextlib import ExitStack
from pathlib import Path
from typing import Any

from health import Health, table_problems
from prometheus import VARIABLES, Prometheus
from servers import MONITORING, Servers, until_none
from work import Work

METRIC = r"\b(?:handfast_\w+|up\b)"


def rule_tests() -> str:
    return "".join(file.read_text() for file in sorted(MONITORING.glob("tests/*.yml")))


def untested_or_unexplained(rules: list[Any]) -> list[str]:
    """`promtool` runs the tests that there are; this finds those that are missing."""
    tests, problems = rule_tests(), []
    runbook = (MONITORING / "../../docs/how-to/runbook.md").read_text()
    headings = re.findall("^#+ (.*)", runbook, re.MULTILINE)
    anchors = [re.sub(r"[^\w -]", "", text).lower().replace(" ", "-") for text in headings]
    links = [f"docs/how-to/runbook.md#{anchor}" for anchor in anchors]
    for rule in rules:
        name = rule["name"]
        for what, alerts in (("fires", r"\s+- "), ("stays quiet", r" \[\]")):
            if not re.search(
                rf"alertname: {name},?\s+eval_time: \w+,?\s+exp_alerts:{alerts}", tests
            ):
                problems.append(f"{name}: no test shows that it {what}")
        if rule["annotations"].get("runbook") not in links:
            problems.append(f"{name}: its annotation `runbook` names no section of the runbook")
    return problems


def rule_problems(prometheus: Prometheus) -> list[str]:
    problems = []
    for rule in prometheus.rules():
        if rule["health"] != "ok":
            problems.append(f"{rule['name']}: not evaluated: {rule.get('lastError')}")
        missing = [
            name for name in re.findall(METRIC, rule["query"]) if not prometheus.scraped(name)
        ]
        problems += [f"{rule['name']}: there is no {name}" for name in missing]
    # A test proves nothing with series that no node has.
    for name, labels in set(re.findall(rf"({METRIC})\{{([^}}]*)\}}", rule_tests())):
        wanted = {"__name__", *re.findall(r"(\w+)=", labels)}
        if not any(set(real) == wanted for real in prometheus.scraped(name)):
            problems.append(f"tests: there is no {name} with labels like {labels}")
    return problems


def dashboard_problems(prometheus: Prometheus, dashboard: Any) -> list[str]:
    problems = []
    for panel in dashboard["panels"]:
        for target in panel.get("targets", []):
            query, title = target["expr"], panel["title"]
            missing = [name for name in re.findall(METRIC, query) if not prometheus.scraped(name)]
            problems += [f"{title}: there is no {name}" for name in missing]
            legend = set(re.findall(r"\{\{(\w+)\}\}", target.get("legendFormat", "")))
            found = prometheus.series(query)
            if not found:
                problems.append(f"{title}: no data for {query}")
            elif not all(legend <= set(labels) for labels in found):
                problems.append(f"{title}: the legend names a label that {query} lacks")
    for variable in dashboard["templating"]["list"]:
        if match := re.fullmatch(r"label_values\((.*), (\w+)\)", variable["query"]):
            values = {labels.get(match[2]) for labels in prometheus.series(match[1])}
            if values != {VARIABLES[f"${variable['name']}"]}:
                problems.append(f"the variable {variable['name']} offers {values}")
    return problems


def label_problems(prometheus: Prometheus, alert: str, label: str) -> list[str]:
    found = [labels for labels in prometheus.alerts() if labels["alertname"] == alert]
    is_right = found and all(label in labels for labels in found)
    return [] if is_right else [f"{alert} must have the label {label}: {found}"]


def alert_problems(prometheus: Prometheus, expected: set[str]) -> list[str]:
    active = {labels["alertname"] for labels in prometheus.alerts()}
    # The disk is that of whoever runs this.
    active.discard("HandfastDiskLow")
    return [] if active == expected else [f"expected the alerts {expected}, but found {active}"]


def check(servers: Servers) -> None:
    prometheus, work = Prometheus(servers.prometheus), Work(servers)
    dashboard = json.loads((MONITORING / "dashboard.json").read_text())
    if problems := untested_or_unexplained(prometheus.rules()) + table_problems(prometheus):
        raise SystemExit("\n".join(problems))

    # This metric exists only while a branch is prepared.
    name = "handfast_resource_oldest_in_doubt_milliseconds"
    with work.prepared_branch():
        until_none(lambda: [] if prometheus.scraped(name) else [f"there is no {name}"])

    # All is well, except that the store has no replica and some of the work is refused.
    expected = {"HandfastStoreNotReplicated", "HandfastOverloaded", "HandfastRequestsFail"}

    def after_more_work() -> list[str]:
        work.more()
        return (
            alert_problems(prometheus, expected)
            or label_problems(prometheus, "HandfastOverloaded", "waits_for")
            or dashboard_problems(prometheus, dashboard)
        )

    until_none(after_more_work, pause=0.5)
    servers.processes["owner"].terminate()
    expected |= {"HandfastNodeDown", "HandfastNoStandby"}
    # The new owner has refused nothing.
    expected.remove("HandfastOverloaded")
    until_none(lambda: alert_problems(prometheus, expected))
    Health(servers, prometheus, work, dashboard).check()
    until_none(lambda: label_problems(prometheus, "HandfastProjectionFailing", "version"))
    work.pause_run()
    until_none(lambda: label_problems(prometheus, "HandfastStuckRunNearDeadline", "saga"))
    until_none(lambda: rule_problems(prometheus))
    queries = sum(len(panel.get("targets", [])) for panel in dashboard["panels"])
    print(f"{len(prometheus.rules())} rules and {queries} queries work on real nodes")


def main() -> None:
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(143))
    with tempfile.TemporaryDirectory() as directory, ExitStack() as stack:
        check(Servers(sys.argv[1], Path(directory), stack))


if __name__ == "__main__":
    main()
