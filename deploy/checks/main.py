"""What `deploy/check` proves about the image, the Compose file and the chart."""

import json
import os
import re
import subprocess
import sys
import tempfile
import tomllib
from pathlib import Path
from typing import Any

from files import CHART, DEPLOY, Container, compose, dockerfile, image, pods, render, run
from stage import HOST, Stage, until

REQUIRED = {"image": "handfast", "secretName": "secrets"}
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


def the_chart_refuses_wrong_values(_: Trial) -> None:
    wrong: list[tuple[dict[str, Any], str]] = [
        ({"image": ""}, "set image"),
        ({"secretName": ""}, "set secretName"),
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
    the_image_keeps_its_data_in_its_volume,
    the_nodes_of_compose_take_turns,
    a_single_pod_remembers_after_a_restart,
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
