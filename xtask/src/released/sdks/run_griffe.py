"""run_griffe.py RELEASED_SOURCES TODAYS_SOURCES: prints the breaking changes of the Python SDK."""

import sys
from collections.abc import Iterator

import griffe

# A program must supply or handle every member of a class with one of these bases.
EXHAUSTIVE_BASES = {"Protocol", "NamedTuple", "Enum", "IntEnum", "StrEnum", "TypedDict"}


def load(sources: str) -> griffe.Object | griffe.Alias:
    return griffe.load("handfast", search_paths=[sources], resolve_aliases=True)


def last_name(base: str | griffe.Expr) -> str:
    return base if isinstance(base, str) else base.canonical_name


def base_has_only_moved(breakage: griffe.Breakage) -> bool:
    """Whether griffe misses a base class that is now defined in another module."""
    if breakage.kind is not griffe.BreakageKind.CLASS_REMOVED_BASE:
        return False
    ancestors = {ancestor.name for ancestor in breakage.obj.mro()}
    return all(last_name(base) in ancestors for base in breakage.old_value)


def required_members(cls: griffe.Class | griffe.Alias) -> set[str]:
    lineage = [cls, *cls.mro()]
    bases = {last_name(base) for ancestor in lineage for base in ancestor.bases}
    if "Protocol" not in map(last_name, cls.bases):
        bases.discard("Protocol")
    if not bases & EXHAUSTIVE_BASES:
        return {name for name, it in cls.all_members.items() if "abstractmethod" in it.labels}
    with_required_members = [it for it in lineage if str(it.keywords.get("total")) != "False"]
    return {name for ancestor in with_required_members for name in ancestor.members}


def new_requirements(
    released: griffe.Object | griffe.Alias, today: griffe.Object | griffe.Alias
) -> Iterator[str]:
    """The new members of protocols, enums and the like, which griffe takes for additions."""
    for name, old in released.members.items():
        new = today.members.get(name)
        if new is None or not old.is_public or new.kind is not old.kind:
            continue
        if old.is_module and not old.is_alias:
            yield from new_requirements(old, new)
        elif old.is_class:
            added = required_members(new) - required_members(old)
            yield from (f"{old.path}.{member}" for member in sorted(added))


def main() -> None:
    released = load(sys.argv[1])
    today = load(sys.argv[2])
    for breakage in griffe.find_breaking_changes(released, today):
        if base_has_only_moved(breakage):
            continue
        name = breakage.obj.path
        subject = breakage.old_value or breakage.new_value
        if isinstance(subject, griffe.Parameter):
            name += f"[{subject.name}]"
        print(name, breakage.kind.value, sep="\t")
    for name in new_requirements(released, today):
        print(name, "Required member was added", sep="\t")


main()
