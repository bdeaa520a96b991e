"""What `deploy/check` proves about the image, the Compose file, the chart and nginx."""

import json
import os
import re
import subprocess
import sys
import tempfile
import tomllib
from pathlib import Path
from typing import Any

import proxy
from files import CHART, DEPLOY, Container, compose, dockerfile, image, pods, render, run
from stage import HOST, Stage, until

REQUIRED = {"image": "handfast", "secretName": "secrets", "tls": {"allowPlainText": True}}
MONITORED = {"serviceMonitor": {"enabled": True}}
STORE = {"url": "postgres://handfast@postgres:5432/handfast"}
RESOURCE = """
[resources.app]
url = "postgres://app@postgres:5432/app"
secret_file = "/run/secrets/handfast/app.password"
"""


class Trial:
    """The PostgreSQL of the Compose file, and a caller of nodes that use it."""

    def __init__(self, stage: Stage) -> None:
        self.stage = stage
        self.secrets = {name: stage.directory / name for name in ("secrets", "tls")}
        run(DEPLOY / "make-secrets", self.secrets["secrets"])
        make_certificate(self.secrets["tls"])
        self.services = compose(self.secrets["secrets"])
        self.postgres = self.services["postgres"]
        stage.start_postgres(self.postgres)
        stage.sql(self.postgres, "app", "SET ROLE app; CREATE TABLE paid (gid text)")

    def ask(self, node: Container, token: str, *words: str, stdin: str = "") -> Any:
        """The answer of a node to the command line."""
        scheme = "https" if "/run/secrets/tls/tls.crt" in node.files else "http"
        variables = self.stage.variables | {
            "HANDFAST_SERVER": f"{scheme}://{self.stage.address(node)}",
            "HANDFAST_TOKEN_FILE": f"{self.secrets['secrets']}/{token}.token",
            "HANDFAST_CA_FILE": f"{self.secrets['tls']}/ca.crt",
        }
        return json.loads(run("handfast", "--json", *words, stdin=stdin, env=variables))

    def commit(self, node: Container, gid: str) -> None:
        """Commits a row and an event together. However often, the database has the row once."""
        branches = [
            {"name": "row", "resource": "app", "sql": [["INSERT INTO paid VALUES ($1)", [gid]]]},
            {"name": "event", "resource": "events", "events": [{"stream": gid, "type": "Paid"}]},
        ]
        body = json.dumps({"gid": gid, "ack": "applied", "branches": branches})
        answer = self.ask(node, "app", "tx", "begin", "-", stdin=body)
        assert answer["outcome"] == "committed", answer
        assert self.stage.sql(self.postgres, "app", "TABLE paid").split().count(gid) == 1

    def status(self, node: Container, token: str, path: str, *options: str) -> int:
        """The HTTP status of a GET with a token."""
        scheme = "https" if "/run/secrets/tls/tls.crt" in node.files else "http"
        secret = (self.secrets["secrets"] / token).read_text().strip()
        curl = ["curl", "-sS", "-o", "/dev/null", "-w", "%{http_code}", "--oauth2-bearer", secret]
        url = f"{scheme}://{self.stage.address(node)}{path}"
        return int(run(*curl, *options, url, env=self.stage.variables))

    def reads_only_metrics(self, node: Container, token: str, *options: str) -> None:
        """The token is good for Prometheus, and for nobody who wants data."""
        paths = ["/metrics", "/v1/transactions", "/v1/events"]
        assert [self.status(node, token, it, *options) for it in paths] == [200, 403, 403]

    def is_owner(self, node: Container) -> bool:
        """Whether the node says that it does the work."""
        try:
            return bool(self.ask(node, "operator", "cluster", "status")["role"] == "owner")
        except AssertionError:
            # The command fails while there is no owner.
            return False

    def take_turns(self, first: Container, second: Container) -> None:
        """A standby forwards, is handed the work at a stop, and takes it after a kill."""
        self.stage.start(first)
        until(f"{first.name} is the owner", lambda: self.is_owner(first))
        self.stage.start(second)
        self.commit(second, f"{first.name}-forwarded")
        assert self.is_owner(first)

        self.stage.stop(first)
        until(f"{second.name} is the owner", lambda: self.is_owner(second))
        self.commit(second, f"{first.name}-handed-over")

        self.stage.start(first)
        self.stage.kill(second)
        until(f"{first.name} has taken over", lambda: self.is_owner(first))
        self.commit(first, f"{first.name}-handed-over")
        self.commit(first, f"{first.name}-taken-over")
        self.stage.stop(first)


def make_certificate(directory: Path) -> None:
    """Writes the files of a Secret for TLS."""
    directory.mkdir()
    command = "openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes"
    command += f" -subj /CN=handfast -keyout tls.key -out tls.crt -addext subjectAltName=IP:{HOST}"
    run(*command.split(), "-addext", "basicConstraints=critical,CA:FALSE", cwd=directory)
    (directory / "ca.crt").write_text((directory / "tls.crt").read_text())


def the_image_is_built_as_the_workspace_needs(_: Trial) -> None:
    workspace = tomllib.loads((DEPLOY.parent / "Cargo.toml").read_text())["workspace"]
    text = (DEPLOY / "Dockerfile").read_text()
    assert f"FROM rust:{workspace['package']['rust-version']}-" in text
    ignored = (DEPLOY / "Dockerfile.dockerignore").read_text()
    copied = [DEPLOY.parent / it for it in re.findall(r"^!(.*)$", ignored, re.MULTILINE)]
    needed = [DEPLOY.parent / member for member in workspace["members"]]
    for source in DEPLOY.parent.glob("crates/*/src/**/*.rs"):
        included = re.findall(r'include_(?:str|bytes)!\(\s*"([^"]+)"', source.read_text())
        needed += [(source.parent / path).resolve() for path in included]
    for path in needed:
        assert any(path.is_relative_to(it) for it in copied), f"the build does not get {path}"


def the_image_keeps_its_data_in_its_volume(trial: Trial) -> None:
    node = image("image")
    node.variables["HANDFAST_AUTH_TOKENS_APP_ROLE"] = "write"
    node.variables["HANDFAST_AUTH_TOKENS_APP_TOKEN_FILE"] = "/run/secrets/app.token"
    node.files["/run/secrets/app.token"] = (trial.secrets["secrets"] / "app.token").read_text()
    trial.stage.start(node)
    trial.stage.stop(node)
    assert (trial.stage.root(node) / node.volumes[0][1:] / "handfast-data/log.db").is_file()


def the_nodes_of_compose_take_turns(trial: Trial) -> None:
    first, second = trial.services["node1"], trial.services["node2"]
    # On loopback, the default would do as well; between containers it asks for a certificate.
    settings = tomllib.loads(first.files["/etc/handfast/handfast.toml"])
    assert settings["store"]["tls"] == settings["resources"]["app"]["tls"] == "off"
    trial.take_turns(first, second)
    assert len({it.variables["HANDFAST_ADVERTISE"] for it in (first, second)}) == 2
    trial.stage.start(first)
    trial.reads_only_metrics(first, "monitor.token")
    trial.stage.stop(first)


def a_single_pod_remembers_after_a_restart(trial: Trial) -> None:
    objects = render(REQUIRED | {"config": RESOURCE})
    assert objects["StatefulSet/handfast"]["spec"]["volumeClaimTemplates"]
    assert "PodDisruptionBudget/handfast" not in objects
    [node] = pods(objects, trial.secrets)
    for _ in range(2):
        trial.stage.start(node)
        trial.commit(node, "single")
        trial.stage.stop(node)
    assert list((trial.stage.root(node) / node.volumes[0][1:]).glob("*/log.db"))


def the_pods_of_a_cluster_take_turns_over_tls(trial: Trial) -> None:
    config = f'[store]\nschema = "chart"\ndurability = "single"\n{RESOURCE}'
    objects = render(REQUIRED | {"config": config, "store": STORE, "tls": {"secretName": "tls"}})
    assert objects["PodDisruptionBudget/handfast"]["spec"]["maxUnavailable"] == 1
    trial.take_turns(*pods(objects, trial.secrets))


def pods_are_restricted_and_get_time_to_stop(_: Trial) -> None:
    values = {"store": STORE, "stopGraceMs": 60_000, "nodeSelector": {"disk": "ssd"}}
    pod = render(REQUIRED | values)["StatefulSet/handfast"]["spec"]["template"]["spec"]
    [container] = pod["containers"]
    assert pod["nodeSelector"] == {"disk": "ssd"}
    assert "--set=stop_grace_ms=60000" in container["args"]
    pause = int(container["lifecycle"]["preStop"]["exec"]["command"][1])
    assert pod["terminationGracePeriodSeconds"] > pause + 3 * 60
    context = pod["securityContext"] | container["securityContext"]
    assert dockerfile()["USER"] == [f"{context['runAsUser']}:{context['runAsGroup']}"]
    assert context["runAsNonRoot"] and context["readOnlyRootFilesystem"]
    assert context["allowPrivilegeEscalation"] is False
    assert context["capabilities"] == {"drop": ["ALL"]}
    assert context["seccompProfile"] == {"type": "RuntimeDefault"}


def each_release_is_a_job_that_alerts_and_dashboard_match(_: Trial) -> None:
    files = [DEPLOY / "monitoring" / name for name in ("alerts.yml", "dashboard.json")]
    patterns = [re.findall(r'job=~\\?"([^"\\$]+)', file.read_text()) for file in files]
    assert all(patterns)
    releases = [("prod", "a"), ("prod", "b"), ("handfast", "a"), ("my-handfast", "a"), ("1.0", "a")]
    jobs = set()
    for release, namespace in releases:
        name = {"fullnameOverride": "one"} if release == "1.0" else {}
        objects = render(REQUIRED | MONITORED | name, release, namespace).values()
        [monitor] = [it["spec"] for it in objects if it["kind"] == "ServiceMonitor"]
        [endpoint], wanted = monitor["endpoints"], monitor["selector"]["matchLabels"].items()
        services = (it for it in objects if it["kind"] == "Service")
        [service] = [it["spec"] for it in services if wanted <= it["metadata"]["labels"].items()]
        # A node that is not ready must be scraped most of all.
        assert service["publishNotReadyAddresses"]
        assert [it["name"] for it in service["ports"]] == [endpoint["port"]]
        [job] = [it["replacement"] for it in endpoint["relabelings"] if it["targetLabel"] == "job"]
        assert all(re.fullmatch(pattern, job) for some in patterns for pattern in some), job
        jobs.add(job)
    assert len(jobs) == len(releases)


def the_accounts_token_is_mounted_if_a_setting_names_it(_: Trial) -> None:
    setting = 'token_file = "/var/run/secrets/kubernetes.io/serviceaccount/token"'
    cases: list[tuple[dict[str, Any], bool]] = [
        ({"config": f"# {setting}"}, False),
        ({"config": f"[auth.oidc]\n{setting}"}, True),
        ({"serviceAccount": {"automountToken": True}}, True),
    ]
    for values, is_mounted in cases:
        pod = render(REQUIRED | values)["StatefulSet/handfast"]["spec"]["template"]["spec"]
        assert pod["automountServiceAccountToken"] is is_mounted, values


def a_pod_with_a_companys_values_is_scraped_over_tls(trial: Trial) -> None:
    values = json.loads(run("yq", "--output-format=json", DEPLOY / "checks/company.yaml"))
    objects = render(REQUIRED | values)
    pod = objects["StatefulSet/handfast"]["spec"]["template"]
    assert objects.pop("ConfigMap/extra") == values["extraObjects"][0]
    for it in [*objects.values(), pod]:
        assert it["metadata"]["labels"]["team"] == "payments", it
        assert it["metadata"]["labels"]["app.kubernetes.io/name"] == "handfast", it
        assert it["metadata"]["annotations"]["owner"] == "ada", it
    for kind in ("ServiceAccount", "ServiceMonitor", "Service", "Ingress"):
        own, found = values[kind[0].lower() + kind[1:]], objects[f"{kind}/handfast"]["metadata"]
        assert own["labels"].items() <= found["labels"].items()
        assert own["annotations"].items() <= found["annotations"].items()
    [peers] = objects["NetworkPolicy/handfast"]["spec"]["ingress"]
    assert peers["from"][1:] == values["networkPolicy"]["from"]
    assert pod["spec"]["serviceAccountName"] == "handfast"
    for key in ("initContainers", "topologySpreadConstraints", "hostAliases", "dnsConfig"):
        assert pod["spec"][key] == values[key]
    assert pod["spec"]["containers"].pop() == values["extraContainers"][0]
    [container] = pod["spec"]["containers"]
    assert container["envFrom"] == values["envFrom"]
    assert container["startupProbe"]["failureThreshold"] == 900

    objects["ConfigMap/extra"] = values["extraObjects"][0]
    [node] = pods(objects, trial.secrets)
    trial.stage.start(node)
    # The variable has a setting, and the volume has the file of a token in `config`.
    (trial.secrets["secrets"] / "extra").write_text(objects["ConfigMap/extra"]["data"]["token"])
    trust = ["--cacert", f"{trial.secrets['tls']}/ca.crt"]
    for limit, status in [(7, 200), (8, 400)]:
        assert trial.status(node, "extra", f"/v1/transactions?limit={limit}", *trust) == status
    [endpoint] = objects["ServiceMonitor/handfast"]["spec"]["endpoints"]
    token, tls = endpoint["authorization"]["credentials"], endpoint["tlsConfig"]
    assert (token["name"], endpoint["scheme"]) == (REQUIRED["secretName"], "https")
    assert tls["serverName"] == "handfast.shop.svc"
    authority = trial.secrets[tls["ca"]["secret"]["name"]] / tls["ca"]["secret"]["key"]
    trial.reads_only_metrics(node, token["key"], "--cacert", str(authority))
    trial.stage.stop(node)


def a_pod_without_tokens_needs_no_secret(_: Trial) -> None:
    objects = render({"image": "handfast", "tokens": {"app": None, "operator": None}})
    [node] = pods(objects, {})
    assert not any("auth.tokens" in word for word in node.command)


def the_nginx_block_of_the_manual_works(trial: Trial) -> None:
    proxy.check_all(trial.stage, trial.secrets["secrets"] / "operator.token")


def the_chart_refuses_wrong_values(_: Trial) -> None:
    wrong: list[tuple[dict[str, Any], str]] = [
        ({"image": ""}, "set image"),
        ({"secretName": ""}, "set secretName"),
        ({"tls": {}}, "in plain text"),
        ({"fullnameOverride": "1.0"}, "no name for a Service"),
        ({"commonLabels": {"cost-centre": 7}}, "/commonLabels/cost-centre"),
        ({"replicas": 2}, "'replicas' not allowed"),
        ({"tokens": {"app": "admin"}}, "/tokens/app"),
        ({"store": STORE | {"nodes": 1}}, "/store/nodes"),
        ({"store": {"url": "postgres://handfast:secret@postgres/handfast"}}, "has a password"),
    ]
    for values, cause in wrong:
        command, given = ["helm", "template", str(CHART), "-f-"], json.dumps(REQUIRED | values)
        done = subprocess.run(command, input=given, capture_output=True, text=True)
        assert done.returncode != 0 and cause in done.stderr, f"{values}: {done.stderr}"


CHECKS = [
    the_image_is_built_as_the_workspace_needs,
    the_chart_refuses_wrong_values,
    pods_are_restricted_and_get_time_to_stop,
    each_release_is_a_job_that_alerts_and_dashboard_match,
    a_pod_without_tokens_needs_no_secret,
    the_nginx_block_of_the_manual_works,
    the_image_keeps_its_data_in_its_volume,
    the_nodes_of_compose_take_turns,
    the_accounts_token_is_mounted_if_a_setting_names_it,
    a_single_pod_remembers_after_a_restart,
    a_pod_with_a_companys_values_is_scraped_over_tls,
    the_pods_of_a_cluster_take_turns_over_tls,
]


def main() -> None:
    """Runs all checks, and shows the logs after a failure."""
    os.umask(0o022)
    with tempfile.TemporaryDirectory(prefix="handfast-") as name:
        # PostgreSQL may run as another user.
        os.chmod(name, 0o711)
        stage = Stage(Path(name))
        try:
            trial = Trial(stage)
            for check in CHECKS:
                check(trial)
                print(f"ok: {check.__name__.replace('_', ' ')}", flush=True)
        except Exception:
            for log in sorted(stage.directory.glob("*.log")):
                last = log.read_text().splitlines()[-20:]
                print(f"--- {log.name}", *last, sep="\n", file=sys.stderr)
            raise
        finally:
            stage.close()


if __name__ == "__main__":
    main()
