"""The SDK has no import cycle, also not through functions or `TYPE_CHECKING`."""

import ast
from graphlib import TopologicalSorter
from importlib.util import resolve_name
from pathlib import Path

SOURCE = Path(__file__).parents[1] / "src"


def imports_of_modules():
    files = {}
    for path in SOURCE.rglob("*.py"):
        name = ".".join(path.relative_to(SOURCE).with_suffix("").parts)
        files[name.removesuffix(".__init__")] = path
    imports = {name: set() for name in files}
    for name, path in files.items():
        package = ".".join(path.parent.relative_to(SOURCE).parts)
        for node in ast.walk(ast.parse(path.read_text())):
            if isinstance(node, ast.Import):
                imports[name] |= {one.name for one in node.names} & files.keys()
            elif isinstance(node, ast.ImportFrom):
                base = resolve_name("." * node.level + (node.module or ""), package)
                members = [f"{base}.{one.name}" for one in node.names]
                imports[name] |= {one if one in files else base for one in members} & files.keys()
    return imports


def entry_of(module):
    """The package or module directly below `handfast`."""
    return ".".join(module.split(".")[:2])


def test_neither_modules_nor_packages_import_each_other():
    modules, entries = imports_of_modules(), {}
    assert "handfast.events" in modules["handfast.client"]
    for name, imported in modules.items():
        entry = entry_of(name)
        entries.setdefault(entry, set()).update({entry_of(one) for one in imported} - {entry})
    # Each raises `CycleError` with the names in the cycle.
    TopologicalSorter(modules).prepare()
    TopologicalSorter(entries).prepare()
