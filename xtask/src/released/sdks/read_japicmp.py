"""read_japicmp.py REPORT: prints the breaking changes in an XML report of japicmp."""

import sys
from collections.abc import Iterator
from xml.etree import ElementTree
from xml.etree.ElementTree import Element

MEMBERS = ["constructors/constructor", "methods/method", "fields/field"]
# The parts of a class or a member that have changes of their own.
PARTS = [".", "interfaces/interface", "superclass", "parameters/parameter", "returnType", "type"]


def breaking_changes(element: Element) -> Iterator[str]:
    for part in PARTS:
        for change in element.iterfind(f"{part}/compatibilityChanges/compatibilityChange"):
            if "false" in (change.attrib["binaryCompatible"], change.attrib["sourceCompatible"]):
                yield change.attrib["type"]


def member_name(member: Element) -> str:
    if member.tag == "field":
        return member.attrib["name"]
    types = [parameter.attrib["type"] for parameter in member.iterfind("parameters/parameter")]
    return f"{member.attrib['name']}({', '.join(types)})"


def differences(cls: Element) -> Iterator[tuple[str, str]]:
    name = cls.attrib["fullyQualifiedName"]
    yield from ((name, change) for change in breaking_changes(cls))
    for member in (member for path in MEMBERS for member in cls.iterfind(path)):
        yield from ((f"{name}.{member_name(member)}", it) for it in breaking_changes(member))
    # japicmp allows a new constant, but a `switch` that names all constants no longer compiles.
    if cls.find("classType[@oldType='ENUM']") is not None:
        for field in cls.iterfind("fields/field[@changeStatus='NEW']"):
            if field.find(f"type[@newValue='{name}']") is not None:
                yield f"{name}.{member_name(field)}", "ENUM_CONSTANT_ADDED"


def main() -> None:
    for cls in ElementTree.parse(sys.argv[1]).iterfind("classes/class"):
        # japicmp reads the internal classes too, because public classes inherit from them.
        if ".internal." not in cls.attrib["fullyQualifiedName"]:
            for name, change in differences(cls):
                print(name, change, sep="\t")


main()
