"""Both ways to install give a package that works with nothing but its own dependencies."""

import re
import shutil
import subprocess
import sys
import venv
from pathlib import Path

import pytest

SDK = Path(__file__).parents[1]
PIP = [sys.executable, "-m", "pip", "--disable-pip-version-check", "--quiet"]


def run(*command, cwd):
    return subprocess.run(command, cwd=cwd, check=True, stdout=subprocess.PIPE, text=True).stdout


def wheel(directory):
    run(sys.executable, "-m", "hatchling", "build", "-t", "wheel", "-d", directory, cwd=SDK)
    return next(directory.glob("handfast-*-py3-none-any.whl"))


def git_url(directory):
    copy = directory / "repository"
    shutil.copytree(SDK, copy / "sdks/python", ignore=shutil.ignore_patterns(".*", "__pycache__"))
    git = ["git", "-c", "user.name=test", "-c", "user.email=test@example.com"]
    for words in (["init", "-q"], ["add", "."], ["commit", "-q", "--no-gpg-sign", "-m", "test"]):
        run(*git, *words, cwd=copy)
    return f"git+{copy.as_uri()}#subdirectory=sdks/python"


@pytest.mark.parametrize("source", [wheel, git_url])
def test_the_readme_runs_in_an_empty_environment(source, tmp_path):
    venv.create(tmp_path / "venv", symlinks=True)
    python = tmp_path / "venv/bin/python"
    pinned = ["--constraint", SDK / "requirements-dev.txt"]
    run(
        *PIP, "--python", python, "install", "--no-compile", *pinned, source(tmp_path), cwd=tmp_path
    )
    [example] = re.findall(r"```python\n(.*?)```", (SDK / "README.md").read_text(), re.DOTALL)
    assert run(python, "-c", example, cwd=tmp_path) == "order-42 committed\n"
    assert list(tmp_path.glob("venv/lib/*/site-packages/handfast/py.typed"))
