"""python_api.py FOLDER: writes the API reference of the Python SDK as Markdown.

Griffe parses the sources without importing them, so the adapters' frameworks need not be installed.
"""

import re
import sys
from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path

import griffe

SDK = Path(__file__).parents[2] / "packages/python"
LINE_WIDTH = 76
PROTOCOL_METHODS = {"__call__", "__await__", "__iter__", "__aiter__", "__enter__", "__aenter__"}

Item = griffe.Object | griffe.Alias


def public_modules(module: griffe.Module) -> Iterator[griffe.Module]:
    """The module and its public submodules, if they have an `__all__`."""
    if module.exports:
        yield module
    for name, member in sorted(module.members.items()):
        if isinstance(member, griffe.Module) and not name.startswith("_"):
            yield from public_modules(member)


def docstring(item: Item) -> str:
    """The docstring as Markdown. A member without one inherits the docstring of the member that it overrides."""
    bases = item.parent.mro() if item.parent and item.parent.is_class else []
    candidates = [item, *(base[item.name] for base in bases if item.name in base.members)]
    return next((candidate.docstring.value for candidate in candidates if candidate.docstring), "")


def summary(item: Item) -> str:
    """The first paragraph of the docstring, for a table cell."""
    return docstring(item).split("\n\n")[0].replace("\n", " ").replace("|", "\\|")


def signature(head: str, parameters: list[griffe.Parameter], tail: str = "") -> str:
    """A signature on one line or, if that is too long, with one parameter on each line."""
    kinds = griffe.ParameterKind
    parts: list[str] = []
    previous = None
    for parameter in parameters:
        if parameter.kind is kinds.keyword_only and previous not in (kinds.keyword_only, kinds.var_positional):
            parts.append("*")
        stars = {kinds.var_positional: "*", kinds.var_keyword: "**"}.get(parameter.kind, "")
        annotation = f": {parameter.annotation}" if parameter.annotation else ""
        default = f" = {parameter.default}" if parameter.default and not stars else ""
        parts.append(stars + parameter.name + annotation + default)
        if parameter.kind is kinds.positional_only:
            parts = [*(part for part in parts if part != "/"), "/"]
        previous = parameter.kind
    line = f"{head}({', '.join(parts)}){tail}"
    return line if len(line) <= LINE_WIDTH else f"{head}(\n" + "".join(f"    {part},\n" for part in parts) + f"){tail}"


def unexported_types(item: Item, annotation: object, links: dict[str, str]) -> Iterator[Item]:
    """The SDK's types that an annotation names, and that have no page."""
    for part in annotation.iterate(flat=True) if isinstance(annotation, griffe.Expr) else ():
        if isinstance(part, griffe.ExprName) and part.name not in links:
            # Other packages are not loaded.
            with suppress(KeyError, griffe.AliasResolutionError):
                found = item.modules_collection[part.canonical_path]
                if found.is_class or (found.is_attribute and "TypeVar" not in str(found.value)):
                    yield found


def public_parameters(item: Item, links: dict[str, str]) -> list[griffe.Parameter]:
    """The parameters of a function or a constructor. Only the SDK can call a constructor that needs a private class."""
    if item.is_attribute:
        return []
    parameters = [p for p in item.parameters if p.name not in ("self", "cls") and not p.name.startswith("_")]
    needed = (found for p in parameters if p.required for found in unexported_types(item, p.annotation, links))
    return [] if item.is_class and any(found.is_class for found in needed) else parameters


def public_members(item: Item) -> Iterator[Item]:
    """The members of a class. A method without a docstring is a hook for a framework or for the SDK."""
    for name in sorted(item.all_members if item.is_class else (), key=lambda name: (name.startswith("_"), name)):
        member = item[name]
        if name in PROTOCOL_METHODS or (not name.startswith("_") and (docstring(member) or member.is_attribute)):
            yield member


def parameter_types(item: Item, links: dict[str, str]) -> Iterator[str]:
    """A section with the unexported aliases and option types in the parameters of an item and its members."""
    types = {
        found.name: found
        for owner in [item, *public_members(item)]
        for parameter in public_parameters(owner, links)
        for found in unexported_types(item, parameter.annotation, links)
    }
    if types:
        yield "## Parameter types\n\nThese names are not exported."
    for _, found in sorted(types.items()):
        fields = "".join(f"\n{declaration(member, links)}" for member in public_members(found)).replace("\n", "\n    ")
        yield f"```python\n{f'class {found.name}:{fields}' if fields else declaration(found, links)}\n```"
        yield docstring(found)


def declaration(item: Item, links: dict[str, str]) -> str:
    """The code that declares a class with its constructor, a function, or an attribute."""
    parameters = public_parameters(item, links)
    if item.is_class:
        bases = f"({', '.join(map(str, item.bases))})" if item.bases else ""
        constructor = f"\n\n{signature(item.name, parameters)}" if parameters else ""
        return f"class {item.name}{bases}{constructor}"
    if item.is_function:
        decorators = "".join(f"@{decorator.value}\n" for decorator in item.decorators)
        keyword = "async def" if "async" in item.labels else "def"
        return decorators + signature(f"{keyword} {item.name}", parameters, f" -> {item.returns}")
    annotation = f": {item.annotation}" if item.annotation else ""
    has_value = item.value and item.labels & {"module-attribute", "class-attribute"}
    return item.name + annotation + (f" = {item.value}" if has_value else "")


def sections(item: Item, links: dict[str, str], owner: str = "") -> Iterator[str]:
    """The paragraphs about an item and its members, with links to the exports that their declarations name."""
    code = declaration(item, links)
    # People search for `job.step`.
    title = f"{owner}.{item.name}" if owner else item.name
    yield ("## " if owner else "# ") + title.replace("_", "\\_")
    yield f"```python\n{code}\n```"
    yield docstring(item)
    if types := sorted(set(re.findall(r"\b[A-Z]\w+", code)) & links.keys() - {item.name}):
        yield "See " + ", ".join(links[name] for name in types) + "."
    if "__init__" in item.members:
        yield docstring(item["__init__"])
    for member in public_members(item):
        yield from sections(member, links, title)
    if not owner:
        yield from parameter_types(item, links)


def write_index(folder: Path, introduction: str, items: dict[str, Item]) -> None:
    """Writes the index page of a folder. The keys of `items` are Markdown links."""
    rows = "".join(f"| {link} | {summary(item)} |\n" for link, item in items.items())
    folder.mkdir(parents=True)
    (folder / "index.md").write_text(f"{introduction}\n\n| Name | Description |\n| - | - |\n{rows}", "utf-8")


def main(out: Path) -> None:
    """Writes a page for each public module, and one for each export."""
    package = griffe.load("agenthub", search_paths=[SDK], try_relative_path=False, allow_inspection=False)
    modules = list(public_modules(package))
    write_index(out, "# Python API", {f"[{module.path}]({module.path}/index.md)": module for module in modules})

    def page(module: griffe.Module, name: str) -> str:
        # The kind keeps a class and a function apart on a file system that ignores case.
        return f"{module.path}/{module[name].kind.value}-{name}.md"

    for module in modules:
        links = {
            name: f"[`{name}`](../{page(owner, name)})"
            for owner in [*modules, package, module]
            for name in owner.exports
        }
        introduction = re.sub(r"PYTEST_DONT_REWRITE.*", "", docstring(module))
        write_index(
            out / module.path,
            f"# {module.path}\n\n{introduction}",
            {links[name]: module[name] for name in module.exports},
        )
        for name in module.exports:
            breadcrumbs = f"[Python API](../index.md) / [{module.path}](index.md) / {name}"
            (out / page(module, name)).write_text("\n\n".join([breadcrumbs, *sections(module[name], links)]), "utf-8")


if __name__ == "__main__":
    main(Path(sys.argv[1]))
