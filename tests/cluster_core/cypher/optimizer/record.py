"""Records the plans in ``plans/``: ``python -m tests.cluster_core.cypher.optimizer.record``.

A file has a statement, an empty line, and the statement's plans. Only the statement is read here,
so the command also completes a new file, and resolves a merge conflict. Operators are listed in the
order in which they run, each above its indented subplans. Estimates are left out: a change to them
shows where it changes a plan.
"""

from pathlib import Path

from tests.cluster_core.cypher.optimizer.forum import MODES, on_forum

COMMAND = ".venv/bin/python -m tests.cluster_core.cypher.optimizer.record"
FILES = sorted(Path(__file__).with_name("plans").glob("*.txt"))


def current_texts():
    """Return the text that each file should have. Modes with the same plan share a section."""
    statements = {file: file.read_text("utf-8").partition("\n\n")[0].strip() for file in FILES}

    async def explain(server):
        return {
            file: (await server.execute_cypher(f"EXPLAIN {statement}")).plan
            for file, statement in statements.items()
        }

    sections = {file: {} for file in FILES}
    for mode in MODES:
        for file, plan in on_forum(mode, 5, explain).items():
            sections[file].setdefault("\n".join(_lines(plan)), []).append(mode)
    return {
        file: f"{statements[file]}\n"
        + "".join(f"\n-- {', '.join(modes)}\n{plan}\n" for plan, modes in plans.items())
        for file, plans in sections.items()
    }


def _lines(step):
    for source in step.children[:1]:
        yield from _lines(source)
    yield " ".join([step.name, *step.details.split()])
    for subplan in step.children[1:]:
        first, *rest = _lines(subplan)
        yield f"  - {first}"
        yield from (f"    {line}" for line in rest)


if __name__ == "__main__":
    for path, text in current_texts().items():
        if text != path.read_text("utf-8"):
            path.write_text(text, "utf-8")
            print(f"changed: {path.name}")
