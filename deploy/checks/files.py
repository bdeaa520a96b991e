"""Reads the containers that the Dockerfile, the Compose file and the chart describe."""

import json
import re
import subprocess
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

DEPLOY = Path(__file__).resolve().parent.parent
CHART = DEPLOY / "helm/handfast"


@dataclass
class Container:
    """A process, with the paths and addresses that it has in its container."""

    name: str
    command: list[str]
    variables: dict[str, str]
    #: The name at which others reach it.
    host: str
    #: Commands that all succeed while it is well.
    probes: list[list[str]]
    #: Paths, and the text that is mounted there.
    files: dict[str, str] = field(default_factory=dict)
    #: The directories in which it may write.
    volumes: list[str] = field(default_factory=list)
    #: After this many seconds of stopping, it is killed.
    grace: int = 10


def run(*command: str | Path, stdin: str = "", **options: Any) -> str:
    """Returns the output of a command that must succeed."""
    done = subprocess.run(
        command, input=stdin, capture_output=True, text=True, timeout=180, **options
    )
    assert done.returncode == 0, f"{command}: exit {done.returncode}\n{done.stdout}{done.stderr}"
    return str(done.stdout)


def dockerfile() -> dict[str, list[str]]:
    """The arguments of each instruction in the last stage."""
    text = (DEPLOY / "Dockerfile").read_text().replace("\\\n", "").rsplit("\nFROM ", 1)[1]
    found: dict[str, list[str]] = {}
    for word, rest in re.findall(r"^([A-Z]+) (.*)$", text, re.MULTILINE):
        found.setdefault(word, []).append(rest)
    return found


def image(name: str, arguments: list[str] | None = None) -> Container:
    """A container of the image, with `arguments` instead of its own."""
    said = dockerfile()
    return Container(
        name=name,
        host=name,
        command=json.loads(said["ENTRYPOINT"][-1]) + (arguments or json.loads(said["CMD"][-1])),
        variables=dict(pair.split("=", 1) for pair in said["ENV"]),
        probes=[["sh", "-c", said["HEALTHCHECK"][-1].split(" CMD ", 1)[1]]],
        volumes=json.loads(said["VOLUME"][-1]),
    )


def compose(secrets: Path) -> dict[str, Container]:
    """The services, after Compose has validated them."""
    file = DEPLOY / "compose/compose.yaml"
    model = json.loads(run("docker-compose", "--file", file, "config", "--format=json"))
    found = {}
    for name, service in model["services"].items():
        if build := service.get("build"):
            assert Path(build["context"], build["dockerfile"]) == DEPLOY / "Dockerfile"
            container = image(name, service["command"])
            container.grace = int(service["stop_grace_period"].removesuffix("s"))
        else:
            container = Container(name, service["command"], {}, name, [])
        container.variables |= service["environment"]
        container.probes.append(service["healthcheck"]["test"][1:])
        for mount in service["volumes"]:
            if mount["type"] == "bind":
                container.files[mount["target"]] = Path(mount["source"]).read_text()
        for secret in service["secrets"]:
            source = Path(model["secrets"][secret["source"]]["file"])
            source = secrets / source.relative_to(file.parent / "secrets")
            container.files[str(Path("/run/secrets", secret["target"]))] = source.read_text()
        found[name] = container
    return found


def render(
    values: dict[str, Any], release: str = "handfast", namespace: str = "shop"
) -> dict[str, Any]:
    """The chart's objects by `kind/name`, after Helm has linted them."""
    given = json.dumps(values)
    text = run("helm", "template", release, CHART, f"--namespace={namespace}", "-f-", stdin=given)
    run("helm", "lint", "--strict", CHART, "-f-", stdin=given)
    objects = json.loads(run("yq", "eval-all", "--output-format=json", "[.]", stdin=text))
    return {f"{it['kind']}/{it['metadata']['name']}": it for it in objects}


def pods(objects: dict[str, Any], secrets: dict[str, Path]) -> list[Container]:
    """The pods of the chart. `secrets` has a directory for each Secret."""
    spec = objects["StatefulSet/handfast"]["spec"]
    assert objects[f"Service/{spec['serviceName']}"]["spec"]["clusterIP"] == "None"
    pod = spec["template"]["spec"]
    [inner] = pod["containers"]
    found = []
    for name in (f"handfast-{number}" for number in range(spec["replicas"])):
        arguments = inner["args"]
        variables = {it["name"]: it.get("value", name) for it in inner["env"]}
        for variable in inner["env"]:
            pod_name = {"fieldRef": {"fieldPath": "metadata.name"}}
            assert "value" in variable or variable["valueFrom"] == pod_name
        for key, value in variables.items():
            arguments = [it.replace(f"$({key})", value) for it in arguments]
        container = image(name, arguments)
        container.variables |= variables
        container.host = f"{name}.{spec['serviceName']}.shop.svc"
        container.grace = pod["terminationGracePeriodSeconds"]
        container.probes += [probe(inner, kind) for kind in ("startup", "liveness", "readiness")]
        container.volumes = []
        volumes = {it["name"]: it for it in pod["volumes"]}
        volumes |= {it["metadata"]["name"]: it for it in spec.get("volumeClaimTemplates", [])}
        for mount in inner["volumeMounts"]:
            volume, files = volumes[mount["name"]], {}
            if "configMap" in volume:
                files = objects[f"ConfigMap/{volume['configMap']['name']}"]["data"]
            elif "secret" in volume:
                directory = secrets[volume["secret"]["secretName"]]
                files = {file.name: file.read_text() for file in directory.iterdir()}
            else:
                container.volumes.append(mount["mountPath"])
            container.files |= {f"{mount['mountPath']}/{key}": it for key, it in files.items()}
        found.append(container)
    return found


def probe(container: dict[str, Any], kind: str) -> list[str]:
    """A command that asks as Kubernetes does, which verifies no certificate."""
    get = container[f"{kind}Probe"]["httpGet"]
    [port] = [it["containerPort"] for it in container["ports"] if it["name"] == get["port"]]
    url = f"{get['scheme'].lower()}://127.0.0.1:{port}{get['path']}"
    return ["curl", "-fsSk", "--max-time", "2", url]
